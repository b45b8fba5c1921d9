"""Evaluates the maintenance window of `spec.defragmentation`."""

from datetime import datetime

from etcd_operator.api.cluster.defragmentation import MaintenanceWindow
from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.core.timetable import InvalidScheduleError, Timetable


def window_problems(spec: EtcdClusterSpec) -> list[str]:
    """Return a message if the window has an error that the CRD's validation cannot detect."""
    try:
        if spec.defragmentation.window is not None:
            _timetable(spec.defragmentation.window)
    except InvalidScheduleError as error:
        return [str(error)]
    return []


def opening_time(window: MaintenanceWindow, now: datetime) -> datetime | None:
    """Return when the current window opened, or else when the next one opens. An invalid window never opens."""
    try:
        return _timetable(window).next(now - window.duration.as_timedelta())
    except InvalidScheduleError:
        return None


def _timetable(window: MaintenanceWindow) -> Timetable:
    return Timetable(window.schedule, window.time_zone, path="spec.defragmentation.window")
