"""Elements of SVG drawings. Text is escaped here and nowhere else."""

import math
from html import escape
from typing import Iterable, List, Tuple

from . import output

#: The greatest width of one character in pixels, at the font size of the drawing.
CHARACTER_WIDTH = 7.4

#: Adapts to the colour scheme of the viewer. Classes: t title, h heading, m muted, e ends at x, c centred, bg
#: background, g grey, r ring, i line, k mark of a key, kt its number.
_STYLE = """\
text{font:12px system-ui,sans-serif;fill:#24292f}.t{font-size:16px;font-weight:600}.h{font-weight:600}.m{fill:#57606a}
.e{text-anchor:end}.c{text-anchor:middle}.bg{fill:#fff}.g{fill:#d0d7de}.r{stroke:#d0d7de}.i{stroke:#24292f}
.k{fill:#24292f}.kt{fill:#fff;font-size:10px;font-weight:600;text-anchor:middle}
@media(prefers-color-scheme:dark){text{fill:#e6edf3}.m{fill:#9198a1}.bg{fill:#0d1117}.g{fill:#3d444d}.r{stroke:#3d444d}
.i{stroke:#e6edf3}.k{fill:#e6edf3}.kt{fill:#0d1117}}"""


def plain(value: str) -> str:
    """Escapes characters that are not printable, which makes the text valid in XML."""
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode("ascii") for c in value)


def fitting(value: str, width: float) -> str:
    """Truncates a text to a width in pixels."""
    value, columns = plain(value), int(width / CHARACTER_WIDTH)
    if output.width(value) <= columns:
        return value
    while value and output.width(value) >= columns:
        value = value[:-1]
    return value + "…"


def text(x: float, y: float, value: str, kind: str = "", whole: str = "") -> str:
    """Returns a text element with the classes ``kind`` and the tooltip ``whole``."""
    title = f"<title>{escape(plain(whole))}</title>" if whole else ""
    which = f' class="{escape(kind)}"' if kind else ""
    return f'<text x="{x:g}" y="{y:g}"{which}>{title}{escape(plain(value))}</text>'


def bar(x: float, y: float, width: float, height: float, look: str) -> str:
    """Returns a rectangle. ``look`` is an attribute such as ``class="g"``."""
    return f'<rect x="{x:g}" y="{y:g}" width="{max(width, 0.0):.2f}" height="{height:g}" {look}/>'


def line(x1: float, y1: float, x2: float, y2: float, kind: str = "i") -> str:
    """Returns a line. ``kind`` is its class."""
    return f'<line x1="{x1:.2f}" y1="{y1:.2f}" x2="{x2:.2f}" y2="{y2:.2f}" class="{kind}"/>'


def at(centre: Tuple[float, float], radius: float, part: float) -> Tuple[float, float]:
    """Returns a point on a circle. ``part`` is the fraction of the circle from the top, clockwise."""
    angle = 2 * math.pi * part
    return centre[0] + radius * math.sin(angle), centre[1] - radius * math.cos(angle)


def sectors(
    centre: Tuple[float, float], inner: float, outer: float, parts: Iterable[Tuple[float, float]], look: str, title: str
) -> str:
    """Returns sectors of a ring with the same look, each given by its start and end as fractions of the circle.

    They are filled rather than stroked, because strokes shorter than a hundredth of a pixel have no direction.
    """
    outlines: List[str] = []
    for begin, end in parts:
        # Split large sectors: an arc that ends where it begins would be empty.
        cuts = (begin, (begin + end) / 2, end) if end - begin > 0.5 else (begin, end)
        for first, last in zip(cuts, cuts[1:]):
            (x1, y1), (x2, y2) = at(centre, outer, first), at(centre, outer, last)
            (x3, y3), (x4, y4) = at(centre, inner, last), at(centre, inner, first)
            along, back = "L", "L"  # Short arcs are drawn as lines.
            if last - first > 0.002:
                along, back = f"A{outer:g} {outer:g} 0 0 1 ", f"A{inner:g} {inner:g} 0 0 0 "
            outlines.append(
                f"M{x1:.2f} {y1:.2f}{along}{x2:.2f} {y2:.2f}L{x3:.2f} {y3:.2f}{back}{x4:.2f} {y4:.2f}Z"
            )
    return f'<path d="{"".join(outlines)}" {look}><title>{escape(plain(title))}</title></path>'


def frame(width: float, height: float, title: str, content: Iterable[str]) -> str:
    """Returns the complete drawing."""
    said = escape(plain(title))
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width:g}" height="{height:g}" viewBox="0 0 {width:g} {height:g}" '
        f"role=\"img\" aria-label=\"{said}\">",
        f"<title>{said}</title>\n<style>{_STYLE}</style>",
        f'<rect class="bg" width="{width:g}" height="{height:g}"/>',
        *content,
        "</svg>\n",
    ])
