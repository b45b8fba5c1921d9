"""Controller runtime: watches, the work queue, leader election, settings, metrics and health checks.

This package contains no etcd logic. Controllers implement the interface in `controller`, and `etcd_operator.main`
registers them.
"""
