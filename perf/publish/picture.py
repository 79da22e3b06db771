"""The README's picture. Its panels are stacked and its labels explain the matrices' labels, so that it stands alone on a phone."""

from html import escape
from typing import NamedTuple

from .results import PICTURED, Row, Unpublishable, load, percentile, where
from .tables import PICTURED_SERVERS, latency, rate, speed

WIDTH, LINE, BAR_LEFT, BAR_WIDTH = 400, 19, 214, 124
STYLE = """text { font: 13px system-ui, sans-serif; fill: #14110c } .title { font-weight: 600 } .label { text-anchor: end }
.note { font-size: 12px; fill: #50565e } .other { fill: #8a8f98 } .ours { fill: #2450c8 } .page { fill: #fff }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .note { fill: #aab2bc } .ours { fill: #5585fa } .page { fill: #0d1117 } }"""
ENGINES = {"rocksdb": "RocksDB", "lmdb": "LMDB", "small-pages": "Needletail, no huge pages", "backend": "Needletail"}


class Bar(NamedTuple):
    label: str
    value: float
    text: str


def results(name: str, titles: dict[str, str]) -> dict[str, list[Row]]:
    """The gets of each system, by its title."""
    rows = where(load(name), test="get")
    if missing := [label for label in titles if not where(rows, label=label)]:
        raise Unpublishable(name, f"the picture needs gets of {', '.join(missing)}")
    return {title: where(rows, label=label) for label, title in titles.items()}


def text(kind: str, x: float, words: str) -> str:
    return f'<text class="{kind}" x="{x:.0f}">{escape(words)}</text>'


def panel(title: str, bars: list[Bar]) -> list[str]:
    """One element of the result for each line. Bars start at zero."""
    lines = [text("title", 8, title)]
    for bar in bars:
        width = max(1, BAR_WIDTH * bar.value / max(other.value for other in bars))
        kind = "ours" if bar.label.startswith("Needletail") else "other"
        lines.append(text("label", BAR_LEFT - 6, bar.label) + f'<rect class="{kind}" x="{BAR_LEFT}" y="-11" width="{width:.0f}" height="13"/>'
                     + text("value", BAR_LEFT + width + 5, bar.text))
    return lines


def picture() -> str:
    servers = [Bar(title, percentile(rows, 50) or 0, latency(rows, [50])) for title, rows in results(PICTURED, PICTURED_SERVERS).items()]
    engines = [Bar(title, speed(rows), rate(rows)) for title, rows in results("engine", ENGINES).items()]
    lines = [
        *panel("Server: median time of a get (shorter is better)", servers),
        text("note", 8, "etcd's clients use gRPC, not the native protocol."),
        text("note", 8, "A local read is a function call on a replica's shared memory."), "",
        *panel("Embedded: gets per second (longer is better)", engines)]
    body = "\n".join(f'<g transform="translate(0 {LINE * (number + 1)})">{line}</g>' for number, line in enumerate(lines) if line)
    return (f'<svg xmlns="http://www.w3.org/2000/svg" role="img" width="{WIDTH}" viewBox="0 0 {WIDTH} {LINE * len(lines) + 10}">\n'
            f'<title>Gets in Needletail and in comparison systems</title>\n<style>{STYLE}</style>\n'
            f'<rect class="page" width="100%" height="100%"/>\n{body}\n</svg>\n')
