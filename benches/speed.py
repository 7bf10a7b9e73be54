#!/usr/bin/env python3
"""Draws the puts and gets per second of a table in src/docs/comparison.md.

    benches/speed.py      writes src/docs/speed.svg
"""

import html
import pathlib

DOCS = pathlib.Path(__file__).resolve().parent.parent / "src/docs"
TABLE = "| 64 clients |"

NAMES, BARS, ROW, TOP = 235, 230, 25, 40
PANEL = BARS + 90


def rows():
    """Name, puts and gets per second, and the larger spread of each system."""
    lines = iter((DOCS / "comparison.md").read_text().splitlines())
    next(line for line in lines if line.startswith(TABLE))
    next(lines)
    for line in lines:
        if not line.startswith("|"):
            return
        cells = [cell.strip(" *") for cell in line.strip("|").split("|")]
        yield cells[0].replace("`", "").replace("**", ""), cells[1], cells[3], max(float(cells[2]), float(cells[4]))


def draw(systems):
    width, height = NAMES + 2 * PANEL, TOP + ROW * (len(systems) + 1) + 8
    svg = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}">',
        "<title>Puts and gets per second of Roundtable and other systems</title>",
        "<style>text{font:13px system-ui,'Segoe UI',Helvetica,Arial,sans-serif;fill:#1f2328}.h,.o{font-weight:600}"
        ".p{fill:#fff}.b{fill:#afb8c1}.b.o{fill:#0969da}"
        "@media(prefers-color-scheme:dark){text{fill:#f0f6fc}.p{fill:#0d1117}.b{fill:#57606a}.b.o{fill:#4493f8}}</style>",
        # Its own background: the page may have another theme than the system.
        f'<rect class="p" width="{width}" height="{height}" rx="6"/>',
    ]
    for panel, title in enumerate(["writes per second", "reads per second"]):
        left = NAMES + panel * PANEL
        most = max(number(system[1 + panel]) for system in systems)
        svg.append(f'<text class="h" x="{left}" y="24">{title}</text>')
        for row, (name, *values) in enumerate(systems):
            ours = "o" if name.startswith("Roundtable") else "x"
            y, length = TOP + row * ROW, round(number(values[panel]) / most * BARS)
            if panel == 0:
                svg.append(f'<text class="{ours}" x="{left - 12}" y="{y + 14}" text-anchor="end">{html.escape(name)}</text>')
            svg.append(f'<rect class="b {ours}" x="{left}" y="{y}" width="{length}" height="18" rx="2"/>')
            svg.append(f'<text class="{ours}" x="{left + length + 6}" y="{y + 14}">{values[panel]}</text>')
    spread = max(system[3] for system in systems)
    note = f"Medians of three rounds. Rounds differed by up to {spread - 1:.0%}, so small differences mean nothing."
    svg.append(f'<text x="{NAMES}" y="{height - 12}">{note}</text>')
    return "\n".join([*svg, "</svg>\n"])


def number(text):
    return int(text.replace(",", ""))


if __name__ == "__main__":
    (DOCS / "speed.svg").write_text(draw(sorted(rows(), key=lambda system: -number(system[1]))))
