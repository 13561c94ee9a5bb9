// Lays text out in lines that keep its structure: ">" for each level of quotation, and "|" between table columns.

import { ensure } from "../errors.ts";
import type { Mark, Span } from "../report.ts";

/** Deep quotations and merged cells repeat their marks in every line. */
const MAX_MARGIN_CHARACTERS = 1_000_000;

/** A quotation, table cell or list item. */
export interface Container {
  /** Precedes its first text. */
  label: string;
  /** Replaces `label` at the start of a line. */
  labelInNewLine?: string;
  /** Begins each of its further lines. */
  margin: string;
}

export class LineWriter {
  readonly spans: Span[] = [];
  /** Separators are written only before further text, so that empty layout elements leave no trace. */
  pendingLineEnds = 0;
  hasPendingSpace = false;
  private readonly containers: Container[] = [];
  /** How many of the containers have text. These are the outermost. */
  private startedCount = 0;
  private marginCharacters = 0;

  within(container: Container, write: () => void): void {
    this.containers.push(container);
    write();
    this.containers.pop();
    this.startedCount = Math.min(this.startedCount, this.containers.length);
  }

  /** A block at the start of a container needs no new line. */
  breakLine(lineEnds: number): void {
    if (this.startedCount === this.containers.length) this.pendingLineEnds = Math.max(this.pendingLineEnds, lineEnds);
  }

  append(text: string, mark: Mark | undefined): void {
    const lineEnds = this.spans.length === 0 ? 0 : this.pendingLineEnds;
    const labels = this.containers
      .slice(this.startedCount)
      .map(({ label, labelInNewLine }) => (lineEnds > 0 ? (labelInNewLine ?? label) : label));
    const prefix = (lineEnds > 0 ? this.margin() : "") + this.count(labels.join(""));
    const separator = "\n".repeat(lineEnds) + prefix || (this.hasPendingSpace && this.spans.length > 0 ? " " : "");
    if (separator) this.spans.push({ text: separator });
    this.startedCount = this.containers.length;
    this.spans.push({ text: text.replace(/\n(?![^\S\n]*\n)/g, () => `\n${this.margin()}`), mark });
    this.pendingLineEnds = 0;
    this.hasPendingSpace = false;
  }

  private margin(): string {
    const margins = this.containers.slice(0, this.startedCount).map(({ margin }) => margin);
    // An empty margin takes time too.
    this.marginCharacters += margins.length;
    return this.count(margins.join(""));
  }

  private count(margin: string): string {
    this.marginCharacters += margin.length;
    ensure(this.marginCharacters <= MAX_MARGIN_CHARACTERS, "too many quoted lines or empty cells");
    return margin;
  }
}
