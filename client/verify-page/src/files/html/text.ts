// Writes a text node, with the places where a line must not break, and where it may.

import { LIMITS, PATTERNS, type SymbolFont } from "./rules.ts";

/** Word also writes a symbol font's characters at this offset, in the private use area. */
const SYMBOL_OFFSET = 0xf000;
const ENTITIES: Record<string, string> = { "&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;" };
export const ASCII_SPACE = "\t\n\f\r ";

export const escapeHtml = (text: string): string => text.replace(/[&<>"]/g, (sign) => ENTITIES[sign] ?? sign);

// HTML and CSS know only ASCII's letter case and white space, unlike the methods of a string.
export const asciiLowercase = (text: string): string => text.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());

export function trimAscii(text: string): string {
  let [start, end] = [0, text.length];
  while (start < end && ASCII_SPACE.includes(text.charAt(start))) start++;
  while (start < end && ASCII_SPACE.includes(text.charAt(end - 1))) end--;
  return text.slice(start, end);
}

export function textMarkup(source: string, font: SymbolFont | undefined): string {
  const text = font ? source.replace(/./gs, (letter) => toUnicode(letter, font)) : source;
  let [markup, end] = ["", 0];
  for (const { 0: figure, index } of text.matchAll(PATTERNS.figure)) {
    markup += `${withBreakPoints(text.slice(end, index))}<nobr>${figure}</nobr>`;
    end = index + figure.length;
  }
  markup += withBreakPoints(text.slice(end));
  // In a flex or grid container, each piece would otherwise be an item of its own.
  return markup.includes("<") ? `<data>${markup}</data>` : markup;
}

function toUnicode(letter: string, font: SymbolFont): string {
  const code = letter.charCodeAt(0) - SYMBOL_OFFSET;
  return font.get(code >= 0 && code <= 0xff ? String.fromCharCode(code) : letter) ?? letter;
}

/** Lets a line break in a long URL or a run of fixed spaces, which would widen the letter. Never beside a digit. */
function withBreakPoints(text: string): string {
  let [markup, unbrokenCount, spaceCount, start] = ["", 0, 0, 0];
  for (let index = 0; index < text.length; index++) {
    const isLongWord =
      unbrokenCount >= LIMITS.unbrokenCharacters && /^[!-/:-~]{2}$/.test(text.slice(index - 1, index + 1));
    if (isLongWord || spaceCount === LIMITS.fixedSpacesPerLine) {
      markup += `${escapeHtml(text.slice(start, index))}<wbr>`;
      [unbrokenCount, spaceCount, start] = [0, 0, index];
    }
    const letter = text.charAt(index);
    unbrokenCount = letter >= "!" && letter <= "~" ? unbrokenCount + 1 : 0;
    spaceCount = /[\u00a0\u2000-\u200a\u202f\u3000]/.test(letter) ? spaceCount + 1 : 0;
  }
  return markup + escapeHtml(text.slice(start));
}
