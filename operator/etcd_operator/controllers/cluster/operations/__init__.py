"""One package for each operation on a cluster. `order` ranks their rules. Nothing here does I/O."""
