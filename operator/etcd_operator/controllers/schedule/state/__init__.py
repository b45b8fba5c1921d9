"""The observed state and the timetable of a schedule."""
