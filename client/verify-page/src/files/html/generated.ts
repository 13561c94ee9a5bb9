// Estimates how much text a mail's styles generate. No divider can end a block of it, so a browser is slow with much.

import { utf8 } from "../../bytes.ts";
import type { Outline } from "./outline.ts";
import { PATTERNS } from "./rules.ts";
import { asciiLowercase } from "./text.ts";

const BYTES_PER_COUNTER = 3;
/**
 * What a text costs apart from its bytes. A sign or a currency changes neither script nor direction and costs 1 in
 * all, so that each row of a long statement keeps it.
 */
const BYTES_PER_TEXT = 8;

/** Texts that are declared in one place and shown in another. Each use may show them all. */
interface SharedText {
  bytes: number;
  uses: number;
}

export class GeneratedText {
  private ownBytes = 0;
  private readonly variables: SharedText = { bytes: 0, uses: 0 };
  private readonly quotes: SharedText = { bytes: 0, uses: 0 };

  /** `repeats` is how often one variable can contain another. */
  bytes(repeats: number): number {
    const { variables, quotes } = this;
    return this.ownBytes + variables.uses * repeats * variables.bytes + quotes.uses * quotes.bytes;
  }

  startPart(outline: Outline): void {
    this.quotes.uses += outline.targets.get("q")?.count ?? 0;
  }

  /** For each distinct declaration that is written. */
  define(css: string): void {
    if (css.startsWith("quotes:")) this.quotes.bytes = Math.max(this.quotes.bytes, sumOver(css, textBytes));
    if (css.startsWith("--m--")) this.variables.bytes += sumOver(css, textBytes);
  }

  /** For a declaration that is written for `count` elements. */
  show(css: string, count: number, outline: Outline): void {
    if (!css.startsWith("content:")) return;
    const levels = sumOver(css, (token) => Number(token === "counters(")) > 0 ? outline.depth : 1;
    const bytes = levels * sumOver(css, (token) => outline.dataBytes.get(token) ?? textBytes(token));
    this.ownBytes += count * (PATTERNS.sign.test(css) ? 1 : BYTES_PER_TEXT + bytes);
    this.variables.uses += count * levels * sumOver(css, (token) => Number(token === "var("));
    this.quotes.uses += count * sumOver(css, (token) => Number(token.endsWith("-quote")));
  }
}

const sumOver = (css: string, measure: (token: string) => number): number =>
  (asciiLowercase(css).match(PATTERNS.valueToken) ?? []).reduce<number>((sum, token) => sum + measure(token), 0);

function textBytes(token: string): number {
  if (token === "counter(" || token === "counters(") return BYTES_PER_COUNTER;
  return /^["']/.test(token) ? utf8(token).length - 2 : 0;
}
