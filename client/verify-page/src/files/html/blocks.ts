// Decides where a very long block of text is divided.
//
// Chromium takes quadratic time for a block with many changes of direction or script, or with Thai that has no spaces.
// A block ends where a line does anyway, if there is such a place before the next limit. No divider stands between two
// elements, since it would take a cell of their grid: the second element becomes a block instead.

import { ELEMENTS, LIMITS } from "./rules.ts";

/** Measures the current block: each element, and each character but spaces and line ends. */
export class BlockCounter {
  length = 0;
  private allowance: number;

  /** `allowance` is how much of the mail passes uncounted, so that an ordinary letter is never divided. */
  constructor(allowance = 0) {
    this.allowance = allowance;
  }

  /**
   * Starts an element, and returns whether it must be a block of its own. The sender may hide the element, so the
   * block around it resumes afterwards.
   */
  enter(tag: string): boolean {
    const limit = ELEMENTS.blocks.has(tag) ? LIMITS.blockAtElement : LIMITS.blockAtInlineElement;
    const isFull = this.length >= limit && tag !== "br";
    if (isFull) this.length = 0;
    this.count();
    return isFull;
  }

  /** Whether a divider takes the place of the next `<br>`. */
  dividesAtBreak(): boolean {
    const isFull = this.length >= LIMITS.blockAtBreak;
    if (isFull) this.length = 0;
    return isFull;
  }

  /** Counts a text, and returns the pieces between its dividers. The default limit is that of plain text. */
  split(text: string, limitAtNewline = LIMITS.blockAtLineEnd): string[] {
    const pieces: string[] = [];
    let [start, index, previous] = [0, 0, ""];
    for (const letter of text) {
      const isAfterSpace = previous === " " && (letter < "0" || letter > "9");
      if (this.length >= (previous === "\n" ? limitAtNewline : isAfterSpace ? LIMITS.blockAtSpace : LIMITS.block)) {
        pieces.push(text.slice(start, index));
        [this.length, start] = [0, index];
      }
      if (letter !== " " && letter !== "\n") this.count();
      [index, previous] = [index + letter.length, letter];
    }
    return [...pieces, text.slice(start)];
  }

  private count(): void {
    if (this.allowance > 0) this.allowance--;
    else this.length++;
  }
}
