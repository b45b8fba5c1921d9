"""Reconciles EtcdMigrations. Helper pods, an EtcdRestore and an ApiServerBinding do the work."""
