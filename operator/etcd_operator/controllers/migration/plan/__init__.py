"""Chooses the next phase or the next steps of an EtcdMigration, without I/O."""
