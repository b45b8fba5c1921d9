"""Draws how the operator's costs grow with the number of clusters, as an SVG image for the documentation."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

PANEL_WIDTH = 280
HEIGHT = 230
#: The edges of the plot area within a panel, in pixels.
LEFT = 30
RIGHT = 250
TOP = 60
BOTTOM = 180


class Panel(NamedTuple):
    """One result: its key in the report, and its title in the image."""

    key: str
    title: str


PANELS = (
    Panel("cpu_percent", "CPU (% of a core)"),
    Panel("rss_mib", "Memory (MiB)"),
    Panel("restart_s", "Restart (s)"),
)


def render(sizes: Sequence[Mapping[str, Any]]) -> str:
    """Return the image for the `sizes` of a report. All axes are linear and start at zero."""
    width = PANEL_WIDTH * len(PANELS)
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{HEIGHT}" viewBox="0 0 {width} {HEIGHT}" '
        'role="img" font-family="Helvetica, Arial, sans-serif" font-size="13" text-anchor="middle" fill="#1f2937">',
        "<title>CPU, memory and restart time of the operator by number of clusters</title>",
        f'<rect width="{width}" height="{HEIGHT}" rx="10" fill="#f8fafc"/>',
    ]
    for index, panel in enumerate(PANELS):
        lines += [f'<g transform="translate({index * PANEL_WIDTH})">', *_draw_panel(panel, sizes), "</g>"]
    return "\n".join([*lines, "</svg>"])


def _draw_panel(panel: Panel, sizes: Sequence[Mapping[str, Any]]) -> list[str]:
    """Draw one result. A size at which it was not measured has no point."""
    values = {size["clusters"]: size[panel.key] for size in sizes if size[panel.key] is not None}
    most_clusters: int = max([1, *(size["clusters"] for size in sizes)])
    highest: float = max([1, *values.values()])

    def x(clusters: int) -> int:
        return round(LEFT + (RIGHT - LEFT) * clusters / most_clusters)

    def y(value: float) -> int:
        return round(BOTTOM - (BOTTOM - TOP) * value / highest)

    center = PANEL_WIDTH // 2
    points = " ".join(f"{x(clusters)},{y(value)}" for clusters, value in values.items())
    lines = [
        f'<text x="{center}" y="26" font-size="15" font-weight="bold">{panel.title}</text>',
        f'<text x="{center}" y="{BOTTOM + 38}" fill="#475569">Clusters</text>',
        f'<path d="M{LEFT} {TOP}V{BOTTOM}H{RIGHT}" fill="none" stroke="#94a3b8"/>',
        f'<text x="{LEFT - 10}" y="{BOTTOM + 4}" fill="#475569">0</text>',
        f'<polyline points="{points}" fill="none" stroke="#2563eb" stroke-width="2"/>',
    ]
    for clusters, value in values.items():
        lines += [
            f'<circle cx="{x(clusters)}" cy="{y(value)}" r="4" fill="#2563eb"/>',
            f'<text x="{x(clusters)}" y="{y(value) - 9}">{round(value, 1):g}</text>',
            f'<text x="{x(clusters)}" y="{BOTTOM + 18}" fill="#475569">{clusters:,}</text>',
        ]
    return lines
