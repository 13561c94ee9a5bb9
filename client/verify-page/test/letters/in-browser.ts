// Runs in the browser: shows the pages of a letter, and reads them.

import { letterOf } from "../../src/files/attachments.ts";
import { SCREEN } from "../../src/files/html/rules.ts";
import { ENGLISH } from "../../src/page/english.ts";
import { letterSection, warnOfIllegibleLetters } from "../../src/page/letter.ts";
import { readPage, type Reading } from "./reading.ts";

export interface Source {
  page: string;
  /** The mail that an exhibit shows. */
  mail?: string;
  isOriginal?: boolean;
}

/** Adds an exhibit's letter as the verification page does, and waits for the pictures. */
async function complete(page: Document, { mail }: Source): Promise<void> {
  if (mail !== undefined) {
    const letter = letterOf(new TextEncoder().encode(mail));
    page.querySelector("#result")?.append(letterSection(letter, "delivered", ENGLISH));
    await warnOfIllegibleLetters(page, ENGLISH);
  }
  const roots = [...page.querySelectorAll(".letter div")].flatMap(({ shadowRoot }) => shadowRoot ?? []);
  const pictures = [page, ...roots].flatMap((root) => [...root.querySelectorAll("img")]);
  await Promise.allSettled(pictures.map((picture) => picture.decode()));
}

/** The most characters that are laid out in one piece. A block within an inline element does not end a piece. */
function longestBlock(root: ParentNode): number {
  const isInline = (node: Node): boolean =>
    !(node instanceof Element) || /^(inline|contents|none$)/.test(getComputedStyle(node).display);
  const inlineLength = (node: Node): number => {
    if (!(node instanceof Element)) return node.nodeValue?.length ?? 0;
    if (!/^(inline|contents)$/.test(getComputedStyle(node).display)) return 0;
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

const inBrowser = {
  /** Makes it this page, to be printed. Returns its height, which lays it out. */
  async show(source: Source): Promise<number> {
    document.documentElement.setHTMLUnsafe(source.page);
    await complete(document, source);
    return document.body.offsetHeight;
  },

  longestBlock: (): number => longestBlock(document.querySelector(".sheet > div")?.shadowRoot ?? document.body),

  /** Reads a page at each width. */
  async read(source: Source, widths: number[]): Promise<Reading[]> {
    document.documentElement.setHTMLUnsafe("");
    const frame = document.body.appendChild(document.createElement("iframe"));
    // A scroll bar would take from the width, which a phone's does not.
    const srcdoc = source.page.replace("<style>", "<style>html{scrollbar-width:none}");
    await new Promise((resolve) => Object.assign(frame, { onload: resolve, srcdoc }));
    const page = frame.contentDocument ?? document;
    await complete(page, source);
    const isWarnedOf = page.body.textContent.includes(ENGLISH.letter.illegible);
    return widths.map((width) => {
      frame.style.cssText = `width:${width}px;height:${SCREEN.height}px`;
      frame.getBoundingClientRect();
      return { ...readPage(page, !!source.isOriginal), isWarnedOf };
    });
  },
};

export type InBrowser = typeof inBrowser;
Object.assign(globalThis, { inBrowser });
