// The exhibit's one check of a letter's layout: whether the recipient could read each word where the browser puts it.
//
// A phone only scales the sheet, so this browser's layout stands for the recipient's. A flowing letter is laid out at
// phones' widths too. Generated text has no rectangles, and is not checked. Tests: test/letters.

import { SCREEN } from "../files/html/rules.ts";

/** The room for a flowing letter on common phones, in CSS pixels. Lines break at other words on each. */
const PHONE_WIDTHS = [310, 350, 380, 402, 420];
/** A wider sheet is scaled too far to be read on a phone. */
const MAX_SHEET_WIDTH = 2400;
/** Rectangles include the blank space beside a glyph, and are rounded. */
const TOLERANCE = 3;

interface Word {
  wrapper: HTMLElement;
  left: number;
  right: number;
  top: number;
  bottom: number;
}

/** Takes out the texts that lie wholly outside the sheet. Returns false if a word is outside, cut or covered. */
export async function checkLegibility(letter: HTMLElement): Promise<boolean> {
  const sheet = letter.querySelector<HTMLElement>(".sheet");
  const root = sheet?.firstElementChild?.shadowRoot;
  if (!sheet) return true;
  if (!root) return sheet.offsetWidth <= MAX_SHEET_WIDTH;
  await Promise.allSettled([...root.querySelectorAll("img")].map((picture) => picture.decode()));
  const wrappers = [...root.querySelectorAll<HTMLElement>("x-t")].filter(
    (wrapper) => getComputedStyle(wrapper).visibility === "visible",
  );
  const outside = new Set<HTMLElement>();
  let isLegible = true;
  for (const width of letter.classList.contains("flowing") ? [...PHONE_WIDTHS, SCREEN.width] : [SCREEN.width]) {
    letter.style.width = `${width}px`;
    const words = wordsOn(sheet, wrappers);
    const [right, bottom] = [sheet.offsetWidth, sheet.offsetHeight];
    const isOutside = (word: Word): boolean =>
      word.right <= 0 || word.left >= right || word.bottom <= 0 || word.top >= bottom;
    const inside = new Set(words.filter((word) => !isOutside(word)).map(({ wrapper }) => wrapper));
    for (const { wrapper } of words) if (!inside.has(wrapper)) outside.add(wrapper);
    const isCut = (word: Word): boolean => {
      const blank = (word.bottom - word.top) / 4;
      const isCutSideways = word.left < -TOLERANCE || word.right > right + TOLERANCE;
      return isOutside(word) || isCutSideways || word.top < -blank || word.bottom > bottom + blank;
    };
    const fits = sheet.getBoundingClientRect().width <= width + TOLERANCE && right <= MAX_SHEET_WIDTH;
    isLegible &&= fits && !words.some(isCut) && !haveOverlap(words);
  }
  letter.style.width = "";
  for (const wrapper of outside) wrapper.hidden = true;
  return isLegible;
}

/** The rectangles of all words, from the sheet's corner and before it is scaled. */
function wordsOn(sheet: HTMLElement, wrappers: HTMLElement[]): Word[] {
  const [corner, range, words]: [DOMRect, Range, Word[]] = [sheet.getBoundingClientRect(), new Range(), []];
  const scale = corner.width / sheet.offsetWidth;
  for (const wrapper of wrappers) {
    for (const node of wrapper.childNodes) {
      for (const { 0: text, index } of node.nodeValue?.matchAll(/[^\s\p{Cf}]+/gu) ?? []) {
        range.setStart(node, index);
        range.setEnd(node, index + text.length);
        for (const { x, y, width, height } of range.getClientRects()) {
          const [left, top] = [(x - corner.x) / scale, (y - corner.y) / scale];
          if (width > 0) words.push({ wrapper, left, top, right: left + width / scale, bottom: top + height / scale });
        }
      }
    }
  }
  return words;
}

function haveOverlap(words: Word[]): boolean {
  const sorted = words.filter(({ left, right }) => right - left > TOLERANCE).sort((a, b) => a.top - b.top);
  return sorted.some((word, index) => {
    for (let next = index + 1, other; (other = sorted[next]) && other.top < word.bottom; next++) {
      const sharedWidth = Math.min(word.right, other.right) - Math.max(word.left, other.left);
      const sharedHeight = Math.min(word.bottom, other.bottom) - other.top;
      const height = Math.min(word.bottom - word.top, other.bottom - other.top);
      if (sharedWidth > TOLERANCE && sharedHeight > height / 2) return true;
    }
    return false;
  });
}
