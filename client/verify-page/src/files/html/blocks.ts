// Decides where a divider ends a block of text.
//
// Chromium takes quadratic time for a block with many changes of direction or script, or with Thai that has no spaces.
// A divider goes where a line ends anyway, if there is such a place before the next limit.
//
// A divider also clears floats. A second float can drop below the first, and WebKit lets a line above grow into it.

import { LIMITS } from "./rules.ts";

export type Placement = "inline" | "ownLine" | "float";

/** What the current block has so far. */
export class Block {
  /** Each element, and each character but spaces and line ends. */
  private total: number;
  private followsLineEnd = false;
  private inherited: number;
  private floatCount: number;

  /** `inherited` precedes the current element, which the sender's styles may have made inline. */
  constructor(inherited = 0, floatCount = 0) {
    this.inherited = inherited;
    this.floatCount = floatCount;
    this.total = inherited;
  }

  /** Counts an element or a text that is not blank. Returns whether a divider must precede it. */
  addNode(placement: Placement): boolean {
    const isLong = this.total - this.inherited >= LIMITS.blockAtLineEnd || this.total >= LIMITS.blockAtNewline;
    const startsLine = placement === "ownLine" || this.followsLineEnd;
    const isFull =
      (placement !== "float" && ((isLong && startsLine) || this.floatCount > 1)) || this.total >= LIMITS.block;
    if (isFull) this.reset();
    this.total++;
    if (placement === "float") this.floatCount++;
    this.followsLineEnd = false;
    return isFull;
  }

  /** The state at the start of an element's content. */
  enter(placement: Placement): Block {
    return new Block(this.total, placement === "float" ? 0 : this.floatCount);
  }

  /** Counts an element's content. One with a divider is a block, so counting too much of it is safe. */
  addContent(content: Block, endsLine: boolean): void {
    this.total = Math.max(this.total, content.total);
    this.followsLineEnd = endsLine;
  }

  /** Counts a text, and returns the pieces between its dividers. The default limit is that of plain text. */
  split(text: string, limitAtNewline = LIMITS.blockAtLineEnd): string[] {
    const pieces: string[] = [];
    let [start, index, previous] = [0, 0, ""];
    for (const letter of text) {
      const isAfterSpace = previous === " " && (letter < "0" || letter > "9");
      if (this.total >= (previous === "\n" ? limitAtNewline : isAfterSpace ? LIMITS.blockAtSpace : LIMITS.block)) {
        pieces.push(text.slice(start, index));
        this.reset();
        start = index;
      }
      if (letter !== " " && letter !== "\n") this.total++;
      [index, previous] = [index + letter.length, letter];
    }
    return [...pieces, text.slice(start)];
  }

  private reset(): void {
    [this.total, this.inherited, this.floatCount, this.followsLineEnd] = [0, 0, 0, false];
  }
}
