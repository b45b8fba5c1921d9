"""Lists the commands in groups, as `kubectl --help` does."""

from typing import Any

from typer.core import TyperGroup

COMMAND_GROUPS = {
    "Inspection Commands": ("status", "usage", "volumes", "report"),
    "Access Commands": ("ctl", "export"),
    "Backup Commands": ("backup", "backups", "verify", "snapshot", "history", "get", "diff"),
    "Recovery Commands": ("revert", "undelete", "restore", "recover-quorum", "adopt-volumes", "accept"),
    "Maintenance Commands": ("restart", "replace", "move-leader", "defrag", "rotate-ca", "downgrade"),
    "Lifecycle Commands": ("pause", "hibernate", "resume", "migrate"),
}


class GroupedCommands(TyperGroup):
    """Typer's own groups need Rich, which is slow to import."""

    # The arguments are Click's, which recent versions of Typer keep in a private package.
    def format_commands(self, ctx: Any, formatter: Any) -> None:
        name_width = max(map(len, self.commands))
        # The formatter adds the indentation and the space between the columns.
        summary_width = formatter.width - name_width - 4
        for title, names in COMMAND_GROUPS.items():
            rows = [(name.ljust(name_width), self.commands[name].get_short_help_str(summary_width)) for name in names]
            with formatter.section(title):
                formatter.write_dl(rows)
