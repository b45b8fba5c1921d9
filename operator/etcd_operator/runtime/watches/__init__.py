"""Runs Kopf, whose watches feed the watch cache and the work queue. Start reading at `handlers`."""
