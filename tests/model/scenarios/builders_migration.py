"""Builders for migration scenarios."""

from typing import Any

from model.scenarios.builders import spec
from model.simulator.migration_world import MigrationWorld

#: The phases in which a cutover can be canceled.
CANCELABLE = ("Preparing", "Copying", "Restoring", "Verifying")


def checked_migration(*, members: int = 1, tls: bool = False, **fields: Any) -> MigrationWorld:
    """Return a world whose migration is ready for the cutover. `fields` are those of its spec."""
    world = MigrationWorld(spec(members, tls=tls))
    world.create_migration(**fields)
    world.run_to("ReadyForCutover")
    return world


def migration_in(phase: str, **fields: Any) -> MigrationWorld:
    """Return a world whose migration has just recorded the phase. The arguments are those of `checked_migration`."""
    world = checked_migration(**fields)
    world.confirm()
    world.run_to(phase)
    return world
