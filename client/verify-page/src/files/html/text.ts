// Writes a text node in the wrapper that carries its ink, with the places where a long word may break.

import { LIMITS, PATTERNS, type SymbolFont } from "./rules.ts";

/** Word also writes a symbol font's characters at this offset, in the private use area. */
const SYMBOL_OFFSET = 0xf000;
const ENTITIES: Record<string, string> = { "&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;" };
const ASCII_SPACE = "\t\n\f\r ";

export const escapeHtml = (text: string): string => text.replace(/[&<>"]/g, (sign) => ENTITIES[sign] ?? sign);

// HTML and CSS know only ASCII's letter case and white space, unlike the methods of a string.
export const asciiLowercase = (text: string): string => text.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());

export function trimAscii(text: string): string {
  let [start, end] = [0, text.length];
  while (start < end && ASCII_SPACE.includes(text.charAt(start))) start++;
  while (start < end && ASCII_SPACE.includes(text.charAt(end - 1))) end--;
  return text.slice(start, end);
}

export const hasWord = (text: string): boolean => text.search(PATTERNS.word) >= 0;

/** Blank text gets no wrapper, which would be an item of a flex row or a grid, and give a spacer a height. */
export const textMarkup = (text: string): string =>
  hasWord(text) ? `<x-t${PATTERNS.figure.test(text) ? " x-figure" : ""}>${withBreakPoints(text)}</x-t>` : text;

export const toUnicode = (text: string, font: SymbolFont): string =>
  text.replace(/./gs, (letter) => {
    const code = letter.charCodeAt(0) - SYMBOL_OFFSET;
    return font.get(code >= 0 && code <= 0xff ? String.fromCharCode(code) : letter) ?? letter;
  });

/** Lets a line break in a long URL, which would widen the letter. Never beside a digit. */
function withBreakPoints(text: string): string {
  let [markup, unbrokenCount, start] = ["", 0, 0];
  for (let index = 0; index < text.length; index++) {
    if (unbrokenCount >= LIMITS.unbrokenCharacters && /^[!-/:-~]{2}$/.test(text.slice(index - 1, index + 1))) {
      markup += `${escapeHtml(text.slice(start, index))}<wbr>`;
      [unbrokenCount, start] = [0, index];
    }
    const letter = text.charAt(index);
    unbrokenCount = letter >= "!" && letter <= "~" ? unbrokenCount + 1 : 0;
  }
  return markup + escapeHtml(text.slice(start));
}

/** Counts characters as the gateway does, and not UTF-16 units. */
const COLUMNS = new RegExp(PATTERNS.columns, "su");

/** The lines of a plain text that have columns, each up to where it may wrap. */
export const columnLines = (text: string): string =>
  text
    .split("\n")
    .flatMap((line) => COLUMNS.exec(line.trimEnd())?.[0] ?? [])
    .join("\n");
