"""Writes and reads the figures, tables and sections of Markdown pages."""

import re
import textwrap

# Printed cells, by the heading of their column.
Row = dict[str, str]


def figure(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def rough(value: float) -> str:
    """Formats a value with two significant digits."""
    return f"{float(f'{value:.2g}'):,.10g}"


def ms(seconds: float) -> str:
    return figure(seconds * 1e3)


def number(cell: str) -> float:
    return float(cell.replace(",", ""))


def ratio(dividend: str, divisor: str) -> str:
    """Divides printed figures, so that a reader gets the same result."""
    value = number(dividend) / number(divisor)
    return figure(value) if value >= 0.01 else rough(value)


def table(rows: list[Row]) -> str:
    header = max((list(row) for row in rows), key=len)
    lines = [header, ["---"] + ["--:"] * (len(header) - 1), *([row.get(name, "") for name in header] for row in rows)]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def section(page: str, heading: str) -> str:
    """Returns the text between this heading and the next."""
    (text,) = re.findall(rf"(?ms)^#+ {re.escape(heading)}\n\n(.*?)(?=\n^#|\Z)", page)
    return text


def read(page: str, heading: str, index: int = 0) -> list[Row]:
    """Returns one of a section's tables."""
    lines = re.findall(r"(?m)(?:^\|.*\n)+", section(page, heading))[index].splitlines()
    header, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in lines)
    return [dict(zip(header, row, strict=True)) for row in rows]


def wrapped(text: str) -> str:
    """Wraps paragraphs at 120 columns, but not tables, links or code."""

    def fill(block: str) -> str:
        block = re.sub(r"\[.*?]|`.*?`", lambda span: span[0].replace(" ", "\0"), " ".join(block.split()))
        return textwrap.fill(block, 120, break_long_words=False, break_on_hyphens=False).replace("\0", " ")

    return "\n\n".join(block if block[0] == "|" else fill(block) for block in text.strip().split("\n\n")) + "\n"
