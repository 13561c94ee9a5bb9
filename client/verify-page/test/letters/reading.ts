// Runs in the browser: reads a letter's words from the rectangles of the drawn characters.

export type Box = Record<"left" | "right" | "top" | "bottom", number>;

/** A box that is not inline, with the words directly in it. */
export interface Cell {
  /** Its text, and how often that has occurred before. */
  key: string;
  group: number;
  box: Box;
  lines: number;
}

export interface Reading {
  /** Each with its emphasis. */
  words: string[];
  /** Of the last character of each word. */
  boxes: Record<string, Box>;
  cells: Cell[];
  /** The drawn characters in the document's order, however the lines break. */
  characters: string;
  /** Why words are not legible. */
  faults: string[];
  /** What the letter has done to the page around it. */
  pageFaults: string[];
  scale: number;
  isWarnedOf: boolean;
}

const [MIN_FONT_SIZE, MIN_CONTRAST] = [10, 4.5];
/** Rectangles include the blank space around a glyph, and are rounded. */
const TOLERANCE = 4;
/** Browsers break a line after these in the original too. */
const BREAKS_AFTER = /[-‐–—/?|\u2e80-\u9fff\uff00-\uffef]/;

interface Glyph {
  character: string;
  box: DOMRect;
  element: Element;
}

function glyphsOf(root: Node): Glyph[] {
  const [glyphs, range]: [Glyph[], Range] = [[], new Range()];
  const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    const element = node.parentElement;
    if (!element || getComputedStyle(element).visibility !== "visible") continue;
    for (const { 0: character, index } of node.nodeValue?.matchAll(/[^\s\p{Cf}\p{M}]/gu) ?? []) {
      range.setStart(node, index);
      range.setEnd(node, index + character.length);
      // WebKit adds an empty rectangle at the end of the previous line.
      const box = [...range.getClientRects()].filter(({ width }) => width > 0).pop();
      if (box) glyphs.push({ character, box, element });
    }
  }
  return glyphs;
}

const overlap = (a: Box, b: Box): [sideways: number, vertical: number] => [
  Math.min(a.right, b.right) - Math.max(a.left, b.left),
  Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top),
];

const plainBox = ({ left, right, top, bottom }: Box): Box => ({ left, right, top, bottom });

const ancestorsOf = (element: Element | null): Element[] =>
  element ? [...ancestorsOf(element.parentElement), element] : [];

function emphasisOf(element: Element): string {
  const { fontWeight, fontStyle } = getComputedStyle(element);
  const isStruck = ancestorsOf(element).some((one) => getComputedStyle(one).textDecorationLine.includes("through"));
  return (
    (Number(fontWeight) >= 600 ? " bold" : "") + (fontStyle === "normal" ? "" : " italic") + (isStruck ? " struck" : "")
  );
}

interface Word {
  text: string;
  first: Glyph;
  last: Glyph;
}

function wordsOf(glyphs: Glyph[]): Word[] {
  const words: Word[] = [];
  for (const glyph of glyphs) {
    const word = words.at(-1);
    const [sideways, vertical] = word ? overlap(word.last.box, glyph.box) : [0, 0];
    const height = Math.min(glyph.box.height, word?.last.box.height ?? 0);
    const isAdjacent =
      sideways > -height / 8 && vertical > height / 3 && !BREAKS_AFTER.test(word?.last.character ?? "");
    if (word && isAdjacent) [word.text, word.last] = [word.text + glyph.character, glyph];
    else words.push({ text: glyph.character, first: glyph, last: glyph });
  }
  return words;
}

function cellsOf(glyphs: Glyph[]): Cell[] {
  const isCell = (one: Element): boolean =>
    one.localName !== "x-t" && !/^(inline|contents)$/.test(getComputedStyle(one).display);
  const cellOf = new Map<Element, Element | undefined>();
  const contents = new Map<Element, Glyph[]>();
  for (const glyph of glyphs) {
    if (!cellOf.has(glyph.element)) cellOf.set(glyph.element, ancestorsOf(glyph.element).filter(isCell).pop());
    const cell = cellOf.get(glyph.element);
    if (cell) contents.set(cell, [...(contents.get(cell) ?? []), glyph]);
  }
  const [texts, groups]: [string[], Element[]] = [[], []];
  return [...contents].map(([cell, content]) => {
    const text = content.map(({ character }) => character).join("");
    const group = cell.closest("[data-group]") ?? cell.closest("table") ?? cell;
    if (!groups.includes(group)) groups.push(group);
    const breaks = content.filter(({ box }, index) => overlap(box, content[index - 1]?.box ?? box)[1] < box.height / 3);
    const key = `${text}#${texts.filter((one) => one === text).length}`;
    texts.push(text);
    return { key, group: groups.indexOf(group), box: plainBox(cell.getBoundingClientRect()), lines: breaks.length + 1 };
  });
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

const describe = (element: Element): string => element.textContent.trim().slice(0, 20);

function inkFaults(letter: Element, element: Element): string[] {
  const { fontSize, color } = getComputedStyle(element);
  const backgrounds = [letter, ...ancestorsOf(element).filter((one) => !one.contains(letter))].map(
    (one) => getComputedStyle(one).backgroundColor,
  );
  const contrast = (luminance(backgrounds) + 0.05) / (luminance([...backgrounds, color]) + 0.05);
  return [
    ...(parseFloat(fontSize) < MIN_FONT_SIZE - 0.01 ? [`small: ${describe(element)}`] : []),
    ...(contrast >= MIN_CONTRAST ? [] : [`faint: ${describe(element)}`]),
  ];
}

/** The topmost element at the centre of a box, which is scrolled into view. */
function elementAt(root: Document | ShadowRoot, view: Window | null, box: DOMRect): Element | null {
  const [x, y] = [box.x + box.width / 2, box.y + box.height / 2];
  view?.scrollTo(0, y < view.innerHeight - 9 ? 0 : y - 99);
  const element = root.elementFromPoint(x, y - (view?.scrollY ?? 0));
  view?.scrollTo(0, 0);
  return element;
}

function faultsOf(letter: Element, root: ShadowRoot | null, glyphs: Glyph[], words: Word[], scale: number): string[] {
  const elements = [...new Set(glyphs.map(({ element }) => element))];
  const faults = new Set(elements.flatMap((element) => inkFaults(letter, element)));
  const frame = letter.getBoundingClientRect();
  for (const [index, { box, element }] of glyphs.entries()) {
    const [sideways, vertical] = overlap(box, frame);
    if (sideways < box.width - TOLERANCE || vertical < box.height * 0.7) faults.add(`outside: ${describe(element)}`);
    const isOn = (other: Glyph, at: number): boolean => {
      if (at >= index || other.box.bottom < box.top) return false;
      const [width, height] = overlap(box, other.box);
      const isKerned = at === index - 1 && other.element === element;
      return !isKerned && width > TOLERANCE * scale && height > 0.6 * Math.min(box.height, other.box.height);
    };
    if (glyphs.some(isOn)) faults.add(`on a word: ${describe(element)}`);
  }
  for (const { first } of root ? words : []) {
    const topmost = root && elementAt(root, letter.ownerDocument.defaultView, first.box);
    if (topmost?.localName !== "x-t") faults.add(`covered: ${describe(first.element)}`);
  }
  return [...faults];
}

function pageFaultsOf(page: Document, letter: Element, sheet: Element): string[] {
  const [frame, content] = [letter.getBoundingClientRect(), sheet.getBoundingClientRect()];
  const isOnScreen = matchMedia("screen").matches;
  const isCovered = (element: Element): boolean => {
    const box = element.getBoundingClientRect();
    return box.width > 0 && elementAt(page, page.defaultView, box) !== element;
  };
  return Object.entries({
    widened: page.documentElement.scrollWidth > page.documentElement.clientWidth,
    // Without its border, a letter could pass for a part of the page.
    unframed: getComputedStyle(letter.closest(".frame td") ?? letter).borderLeftStyle !== "solid",
    covered: [...page.querySelectorAll("main > h1, .choices a")].some(isCovered),
    "the sheet touches the frame's line": !isOnScreen && frame.bottom - content.bottom < 1.5,
    "the frame does not fit the sheet":
      isOnScreen && Math.abs(frame.height - content.height) > 4 + content.height / 500,
  }).flatMap(([fault, applies]) => (applies ? fault : []));
}

/** Reads the letter of a page, or the whole of an original. */
export function readPage(page: Document, isOriginal: boolean): Omit<Reading, "isWarnedOf"> {
  const [letter, sheet] = isOriginal ? [] : [page.querySelector(".letter"), page.querySelector<HTMLElement>(".sheet")];
  const root = sheet?.firstElementChild?.shadowRoot ?? null;
  const glyphs = isOriginal || sheet ? glyphsOf(root ?? sheet ?? page.body) : [];
  const words = wordsOf(glyphs);
  const scale = sheet ? sheet.getBoundingClientRect().width / sheet.offsetWidth : 1;
  return {
    words: words.map(({ text, first }) => text + emphasisOf(first.element)),
    boxes: Object.fromEntries(words.map(({ text, last }) => [text, plainBox(last.box)])),
    cells: cellsOf(glyphs),
    characters: glyphs.map(({ character }) => character).join(""),
    faults: letter ? faultsOf(letter, root, glyphs, words, scale) : [],
    pageFaults: letter && sheet ? pageFaultsOf(page, letter, sheet) : [],
    scale,
  };
}
