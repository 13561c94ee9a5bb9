// Keeps merged cells from overlapping.

import { attribute, childElements, type Element } from "./parser.ts";
import { allowsAttribute, LIMITS } from "./rules.ts";

/** How many columns and rows a cell takes. */
export interface CellSpan {
  colspan: number;
  rowspan: number;
}

/**
 * For a row group with a `rowspan`, adds the span of itself, its rows and its cells. A `colspan` stops before the first
 * column that a cell above occupies.
 */
export function limitSpans(group: Element, spans: Map<Element, CellSpan>): void {
  const rows = childElements(group, "tr");
  const cells = (row: Element): Element[] => childElements(row, "td", "th");
  if (!rows.flatMap(cells).some((cell) => span(cell, "rowspan") > 1)) return;
  for (const element of [group, ...rows]) spans.set(element, { colspan: 1, rowspan: 1 });
  const firstFreeRows = new Array<number>(LIMITS.columnsWithRowspan).fill(0);
  for (const [rowIndex, row] of rows.entries()) {
    const isOccupied = (column: number): boolean => (firstFreeRows[column] ?? 0) > rowIndex;
    let column = 0;
    for (const cell of cells(row)) {
      while (isOccupied(column)) column++;
      const maxColumns = span(cell, "colspan");
      let colspan = 1;
      while (colspan < maxColumns && !isOccupied(column + colspan)) colspan++;
      const rowspan = column + colspan <= firstFreeRows.length ? span(cell, "rowspan") : 1;
      firstFreeRows.fill(rowIndex + rowspan, column, column + colspan);
      spans.set(cell, { colspan, rowspan });
      column += colspan;
    }
  }
}

function span(cell: Element, name: string): number {
  const value = attribute(cell, name) ?? "";
  return allowsAttribute(name, value) ? Number(value) : 1;
}
