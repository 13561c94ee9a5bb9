// Takes a PDF out of the CMS envelope (.p7m, RFC 5652 §5) in which lawyers sign what they file. The envelope's
// signature is not checked.

import { type Bytes, joined } from "../bytes.ts";
import { kindOf } from "./kind.ts";
import type { Budget } from "./limits.ts";

/** The tags before the content, from ContentInfo to eContent. */
const PATH = [0x30, 0x06, 0xa0, 0x30, 0x02, 0x31, 0x30, 0x06, 0xa0];
const [ENTERED, OCTETS, CHUNKED] = [[0x30, 0xa0], 0x04, 0x24];

/** The PDF inside, or else the file itself. */
export function unwrapped(file: Bytes, budget: Budget): Bytes {
  if (kindOf(file) !== "wrapped") return file;
  let at = 0;
  // BER. An indefinite length is read as 0, and occurs only in values that are entered.
  const header = (): { tag: number; length: number } => {
    const [tag = 0, first = 0] = file.subarray(at, (at += 2));
    const digits = first < 0x80 ? [first] : [...file.subarray(at, (at += first - 0x80))];
    return { tag, length: digits.reduce((sum, digit) => 256 * sum + digit, 0) };
  };
  for (const expected of PATH) {
    const { tag, length } = header();
    if (tag !== expected) return file;
    if (!ENTERED.includes(tag)) at += length;
  }
  const chunks: Bytes[] = [];
  for (let next = header(); next.tag === OCTETS || next.tag === CHUNKED; next = header()) {
    budget.spend("chunks");
    if (next.tag === OCTETS) chunks.push(file.subarray(at, (at += next.length)));
  }
  const content = joined(chunks);
  return kindOf(content) === "pdf" ? content : file;
}
