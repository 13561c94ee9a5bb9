// What the filter must know of a document's shape before it writes an element or a style sheet.

import { utf8 } from "../../bytes.ts";
import { attribute, type Element, type ParentNode } from "./parser.ts";
import { ELEMENTS } from "./rules.ts";
import { hasWord } from "./text.ts";

class Shape {
  /** How many levels of elements lie below it. */
  levels = 0;
  /** Whether a sibling has words, so that the two could stand side by side. */
  hasNeighbor = false;
  mayBeColumn = false;
  /** Whether it is a table, or a part of one, with a row of several columns. Spacers around one cell don't count. */
  hasColumns = false;
  children = 0;
  childrenWithWords = 0;
  rows = 0;
  /** The most cells in one of its rows. */
  cells = 0;
}

/** The elements that a selector may match. */
export interface Target {
  count: number;
  mayBeColumn: boolean;
}

export class Outline {
  /** For each tag, `.class` and `#id`, and for `*`. */
  readonly targets = new Map<string, Target>();
  /** The size of the longest value of each `data-` attribute. */
  readonly dataBytes = new Map<string, number>();
  readonly depth: number;
  /** The most children that an element has. */
  readonly breadth: number = 0;
  /** Whether separate tables seem to share their columns, which a phone would squeeze differently in each. */
  readonly hasSplitTable: boolean;
  private readonly shapes = new Map<ParentNode, Shape>();
  /** Each element that is written, with its parent, in document order. */
  private readonly elements: [element: Element, parent: ParentNode][] = [];

  constructor(document: ParentNode) {
    this.depth = this.measure(document).levels;
    // For each number of columns: how many tables have it, and whether one of them is a single row.
    const tables = new Map<number, { count: number; hasSingleRow: boolean }>();
    for (const [element, parent] of this.elements) {
      const [shape, parentShape] = [this.shape(element), this.shape(parent)];
      const isInLine = "tagName" in parent && !ELEMENTS.blocks.has(parent.tagName);
      shape.hasNeighbor =
        parentShape.childrenWithWords > Number(shape.childrenWithWords > 0) || (isInLine && parentShape.hasNeighbor);
      shape.mayBeColumn = shape.hasNeighbor && !["a", "img"].includes(element.tagName);
      if (element.tagName === "table" && shape.hasColumns && shape.cells > 2) {
        const { count = 0, hasSingleRow = false } = tables.get(shape.cells) ?? {};
        tables.set(shape.cells, { count: count + 1, hasSingleRow: hasSingleRow || shape.rows === 1 });
      }
      this.breadth = Math.max(this.breadth, shape.children);
      this.addNames(element, shape.mayBeColumn);
      for (const { name, value } of element.attrs.filter((one) => one.name.startsWith("data-")))
        this.dataBytes.set(name, Math.max(this.dataBytes.get(name) ?? 0, utf8(value).length));
    }
    this.hasSplitTable = [...tables.values()].some(({ count, hasSingleRow }) => count > 1 && hasSingleRow);
  }

  shape(node: ParentNode): Shape {
    return this.shapes.get(node) ?? new Shape();
  }

  private measure(parent: ParentNode): Shape {
    const shape = new Shape();
    this.shapes.set(parent, shape);
    for (const node of parent.childNodes) {
      if ("value" in node && hasWord(node.value)) shape.childrenWithWords++;
      if (!("tagName" in node) || ELEMENTS.droppedWithContent.has(node.tagName)) continue;
      this.elements.push([node, parent]);
      const child = this.measure(node);
      shape.levels = Math.max(shape.levels, child.levels + 1);
      shape.children++;
      if (child.childrenWithWords > 0) shape.childrenWithWords++;
      if (node.tagName === "tr") {
        const hasColumns = child.childrenWithWords > 1 || (child.childrenWithWords > 0 && child.children > 3);
        this.addRows(shape, { rows: 1, cells: child.children, hasColumns });
      } else if (["thead", "tbody", "tfoot"].includes(node.tagName)) {
        this.addRows(shape, child);
      }
    }
    return shape;
  }

  private addRows(shape: Shape, { rows, cells, hasColumns }: Pick<Shape, "rows" | "cells" | "hasColumns">): void {
    shape.rows += rows;
    shape.cells = Math.max(shape.cells, cells);
    shape.hasColumns ||= hasColumns;
  }

  private addNames(element: Element, mayBeColumn: boolean): void {
    const classes = (attribute(element, "class")?.match(/[^\t\n\f\r ]+/g) ?? []).map((name) => `.${name}`);
    const id = attribute(element, "id");
    for (const name of [...classes, ...(id === undefined ? [] : [`#${id}`]), "*", element.tagName]) {
      const target = this.targets.get(name);
      this.targets.set(name, { count: (target?.count ?? 0) + 1, mayBeColumn: mayBeColumn || !!target?.mayBeColumn });
    }
  }
}
