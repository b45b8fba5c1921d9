"""Downloads, builds and caches the programs and images of the local cluster."""
