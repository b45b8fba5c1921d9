"""Simulator profiles, selected with the MODEL_PROFILE environment variable.

`short` is the default, and `hack/test all` uses `full`. Both are deterministic. `soak` generates different
histories in every run. A failure ends with a `reproduce_failure` line that repeats it.
"""

import os
from dataclasses import dataclass

from hypothesis import HealthCheck, Phase, settings


@dataclass(frozen=True, kw_only=True)
class Profile:
    """How much of the state space the simulator explores.

    Attributes:
        histories: Number of random histories that the main state machine generates.
        product_histories: The same for the whole product. Each of those takes about six seconds.
        steps: Maximum number of actions in one history.
        every_write: Whether a fault sweep visits every write instead of every third one.
        deterministic: Whether every run generates the same histories.
    """

    histories: int
    product_histories: int
    steps: int = 30
    every_write: bool = True
    deterministic: bool = True


_SOAK_HISTORIES = int(os.environ.get("MODEL_EXAMPLES", "2000"))
PROFILES = {
    "short": Profile(histories=16, product_histories=16, every_write=False),
    "full": Profile(histories=250, product_histories=120),
    "soak": Profile(histories=_SOAK_HISTORIES, product_histories=_SOAK_HISTORIES, steps=40, deterministic=False),
}
PROFILE = PROFILES[os.environ.get("MODEL_PROFILE", "short")]


def machine_settings(share: float = 1.0) -> settings:
    """Return the settings for a state machine that generates `share` times the profile's number of histories."""
    return settings(
        max_examples=max(1, int(PROFILE.histories * share)),
        stateful_step_count=PROFILE.steps,
        derandomize=PROFILE.deterministic,
        suppress_health_check=list(HealthCheck),
        print_blob=True,
        report_multiple_bugs=False,
        # Shrinking takes many times longer than finding a failure, so the report shows the whole history.
        phases=(Phase.explicit, Phase.generate),
    )
