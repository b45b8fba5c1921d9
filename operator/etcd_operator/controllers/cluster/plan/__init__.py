"""The rules that choose the next steps. `phases` defines their order."""
