"""One controller for each custom resource. Controllers do not import each other."""
