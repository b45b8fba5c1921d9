"""The programs of a migration. `core.migration.protocol` defines their tasks and results."""
