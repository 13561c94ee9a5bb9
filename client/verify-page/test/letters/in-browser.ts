// Runs in the browser: shows letters in frames, and reads their words from the rectangles of the drawn characters.

import { letterOf } from "../../src/files/attachments.ts";
import { ENGLISH } from "../../src/page/english.ts";
import { fitLettersToPaper, letterSection } from "../../src/page/letter.ts";

export interface Reading {
  /** Each with its emphasis. */
  words: string[];
  /** The drawn characters in the document's order, however the lines break. */
  characters: string;
  /** Why words are not legible. */
  faults: string[];
}

const [MIN_FONT_SIZE, MIN_CONTRAST] = [12, 4.5];
/** Rectangles include the blank space around a glyph, and are rounded. */
const TOLERANCE = 2.5;
/** Browsers break a line after these in the original too. */
const BREAKS_AFTER = /[-‐–—/?|\u2e80-\u9fff\uff00-\uffef]/;

interface Glyph {
  character: string;
  box: DOMRect;
  element: Element;
}

function glyphsOf(root: Element): Glyph[] {
  const [glyphs, range]: [Glyph[], Range] = [[], root.ownerDocument.createRange()];
  const walker = root.ownerDocument.createTreeWalker(root, NodeFilter.SHOW_TEXT);
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    for (const { 0: character, index } of node.nodeValue?.matchAll(/[^\s\p{Cf}\p{M}]/gu) ?? []) {
      range.setStart(node, index);
      range.setEnd(node, index + character.length);
      // WebKit adds an empty rectangle at the end of the previous line.
      const box = [...range.getClientRects()].filter(({ width }) => width > 0).pop();
      if (box && node.parentElement) glyphs.push({ character, box, element: node.parentElement });
    }
  }
  return glyphs;
}

const overlap = (a: DOMRect, b: DOMRect): [sideways: number, vertical: number] => [
  Math.min(a.right, b.right) - Math.max(a.left, b.left),
  Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top),
];

const covers = (a: DOMRect, b: DOMRect): boolean => Math.min(...overlap(a, b)) > TOLERANCE;

const ancestorsOf = (element: Element | null): Element[] =>
  element ? [...ancestorsOf(element.parentElement), element] : [];

function emphasisOf(element: Element): string {
  const { fontWeight, fontStyle } = getComputedStyle(element);
  const isStruck = ancestorsOf(element).some((one) => getComputedStyle(one).textDecorationLine.includes("through"));
  return (
    (Number(fontWeight) >= 600 ? " bold" : "") + (fontStyle === "normal" ? "" : " italic") + (isStruck ? " struck" : "")
  );
}

function wordsOf(glyphs: Glyph[]): string[] {
  const words: [text: string, emphasis: string][] = [];
  for (const [index, { character, box, element }] of glyphs.entries()) {
    const [previous, word] = [glyphs[index - 1], words.at(-1)];
    const [sideways, vertical] = previous ? overlap(previous.box, box) : [0, 0];
    const height = Math.min(box.height, previous?.box.height ?? 0);
    const isAdjacent = sideways > -height / 8 && vertical > height / 3 && !BREAKS_AFTER.test(previous?.character ?? "");
    if (word && isAdjacent) word[0] += character;
    else words.push([character, emphasisOf(element)]);
  }
  return words.map((word) => word.join(""));
}

const pixel = document.createElement("canvas").getContext("2d", { willReadFrequently: true });

/** Of colours that are painted over each other on black. */
function luminance(colors: string[]): number {
  if (!pixel) return NaN;
  for (const color of ["black", ...colors]) {
    pixel.fillStyle = color;
    pixel.fillRect(0, 0, 1, 1);
  }
  const linear = (value: number): number => (value <= 10 ? value / 3294 : ((value / 255 + 0.055) / 1.055) ** 2.4);
  const [red = 0, green = 0, blue = 0] = [...pixel.getImageData(0, 0, 1, 1).data].map(linear);
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

function faultsOf(letter: Element, glyphs: Glyph[]): string[] {
  const faults = new Set<string>();
  const describe = (element: Element): string => element.textContent.trim().slice(0, 20);
  for (const element of new Set(glyphs.map((glyph) => glyph.element))) {
    const { fontSize, color } = getComputedStyle(element);
    const backgrounds = ancestorsOf(element).map((one) => getComputedStyle(one).backgroundColor);
    const contrast = (luminance(backgrounds) + 0.05) / (luminance([...backgrounds, color]) + 0.05);
    if (parseFloat(fontSize) < MIN_FONT_SIZE - 0.01) faults.add(`small: ${describe(element)}`);
    if (!(contrast >= MIN_CONTRAST)) faults.add(`faint: ${describe(element)}`);
  }
  const frame = letter.getBoundingClientRect();
  const painted = [...letter.querySelectorAll("*")]
    .filter((one) => one.localName === "img" || getComputedStyle(one).backgroundColor !== "rgba(0, 0, 0, 0)")
    .flatMap((element) => [...element.getClientRects()].map((box) => ({ element, box })));
  for (const [index, { box, element }] of glyphs.entries()) {
    const [sideways, vertical] = overlap(box, frame);
    if (sideways < box.width - TOLERANCE || vertical < box.height - TOLERANCE || box.left < 0)
      faults.add(`outside: ${describe(element)}`);
    // Neighbours in one text can be kerned into each other.
    if (glyphs.some((other, at) => at < index - Number(other.element === element) && covers(box, other.box)))
      faults.add(`on a word: ${describe(element)}`);
    if (painted.some((other) => covers(box, other.box) && isAbove(other.element, element)))
      faults.add(`covered: ${describe(element)}`);
  }
  return [...faults];
}

/** Whether a painted box would be drawn over an element's text (CSS 2, appendix E). */
function isAbove(painted: Element, element: Element): boolean {
  // A row extends under a cell from a row above.
  if (painted.contains(element) || (painted.localName === "tr" && painted.parentElement?.contains(element)))
    return false;
  const isFloat = (one: Element): boolean => getComputedStyle(one).float !== "none";
  const isInline = (one: Element): boolean => getComputedStyle(one).display.startsWith("inline");
  const isAtomic = (one: Element): boolean => isFloat(one) || getComputedStyle(one).display.startsWith("inline-");
  // Blocks extend under a float, and so do the rectangles of an inline element around them.
  const isBesideFloat = ancestorsOf(element).some((one) => isFloat(one) && !one.contains(painted));
  const isBlock = [painted, ...painted.querySelectorAll("*")].some(
    (one) => (!isInline(one) && !isFloat(one)) || getComputedStyle(one, "::after").display === "block",
  );
  const isLayered = ancestorsOf(painted).some((one) => isAtomic(one) && !one.contains(element));
  return !isBesideFloat || !isBlock || isLayered || painted.localName === "img";
}

/** Reads the letters of a page, or the whole of an original. */
function read(page: Document, isOriginal: boolean): Reading {
  const roots = isOriginal ? [page.body] : [...page.querySelectorAll(".letter")];
  const glyphs = roots.map(glyphsOf);
  return {
    words: glyphs.flatMap(wordsOf),
    characters: glyphs.flatMap((all) => all.map(({ character }) => character)).join(""),
    faults: isOriginal ? [] : roots.flatMap((root, index) => faultsOf(root, glyphs[index] ?? [])),
  };
}

/** The most characters that are laid out in one piece. A block within an inline element does not end a piece. */
function longestBlock(root: Element): number {
  const isInline = (node: Node): boolean =>
    !(node instanceof Element) || /^(inline|none$)/.test(getComputedStyle(node).display);
  const inlineLength = (node: Node): number => {
    if (!(node instanceof Element)) return node.nodeValue?.length ?? 0;
    if (getComputedStyle(node).display !== "inline") return 0;
    return [...node.childNodes].reduce((sum, child) => sum + inlineLength(child), 0);
  };
  let longest = 0;
  for (const { childNodes } of root.querySelectorAll("*")) {
    let length = 0;
    for (const child of childNodes) {
      length = isInline(child) ? length + inlineLength(child) : 0;
      longest = Math.max(longest, length);
    }
  }
  return longest;
}

async function loadPictures(page: Document): Promise<void> {
  await Promise.allSettled([...page.images].map((image) => image.decode()));
}

const inBrowser = {
  /** The exhibit's letter, as the verification page builds it. */
  exhibit(mail: string): string {
    const letter = letterOf(new TextEncoder().encode(mail));
    return letterSection(letter, "delivered", ENGLISH).outerHTML; // eslint-disable-line no-restricted-properties
  },

  longestBlock: (): number => longestBlock(document.body),

  /** Reads each page at each width. */
  async readAll(pages: string[], widths: number[], areOriginals: boolean): Promise<Reading[]> {
    const readings = [];
    for (const page of pages) {
      const frame = document.body.appendChild(document.createElement("iframe"));
      await new Promise((resolve) => Object.assign(frame, { onload: resolve, srcdoc: page }));
      for (const width of widths) {
        frame.style.cssText = `width:${width}px;height:800px`;
        frame.getBoundingClientRect();
        if (frame.contentDocument) readings.push(read(frame.contentDocument, areOriginals));
      }
      frame.remove();
    }
    return readings;
  },

  /** Reads this document as it is laid out for printing. */
  async readPrintout(isExhibit: boolean): Promise<Reading> {
    await loadPictures(document);
    if (isExhibit) fitLettersToPaper();
    return read(document, false);
  },
};

export type InBrowser = typeof inBrowser;
Object.assign(globalThis, { inBrowser });
