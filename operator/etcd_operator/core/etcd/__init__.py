"""etcd's data model, errors and configuration file."""
