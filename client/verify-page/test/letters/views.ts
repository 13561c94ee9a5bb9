// The pages in which a letter is read: the original, the recipient's page and the exhibit.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { buildSync } from "esbuild";

import { letterOf } from "../../src/files/attachments.ts";
import { frameMarkup } from "../../src/files/html/rules.ts";

const path = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url));
const read = (relative: string): string => readFileSync(path(relative), "utf8");

export const BROWSER_SCRIPT = buildSync({ entryPoints: [path("in-browser.ts")], bundle: true, write: false })
  .outputFiles.map(({ text }) => text)
  .join("");

const POLICY = "default-src 'none'; style-src 'unsafe-inline'; img-src data:";
const HEAD = `<meta charset=utf-8><meta http-equiv=Content-Security-Policy content="${POLICY}">`;
const LETTER_STYLE = read("../../../mime/letter/letter.css");
const RECIPIENT_STYLE = read("../../../gateway/src/frontends/pickup_pages/style.css");
const EXHIBIT_STYLE = read("../../src/page/style.css");

/** The page's own heading and button stand around the letter. */
const page = (style: string, content: string): string =>
  `<!DOCTYPE html>${HEAD}<meta name=viewport content="width=device-width"><style>${style}${LETTER_STYLE}</style>` +
  `<main><h1>HEADING</h1>${content}<div class=choices><a class=button>BUTTON</a></div></main>`;

/** In the font that letters get, so that lines are equally long. A shadow would double a word in the PDF. */
export const originalPage = (html: string): string =>
  `<!DOCTYPE html>${HEAD}<style>html{font-family:Arial,"Liberation Sans"}*{text-shadow:none!important}</style>${html}`;
/** `inBrowser` puts the letter into it. */
export const EXHIBIT_PAGE = page(EXHIBIT_STYLE, "<div id=result></div>");
/** The gateway's `tests::letters` checks that its page has this shape. */
export const recipientPage = (body: string): string => page(RECIPIENT_STYLE, body);

export interface Rendering {
  letters: string[];
  links: string[];
}

/** The markup of each HTML part that the exhibit shows, and what the recipient gets for a short plain one. */
export function renderForExhibit(mail: string): Rendering {
  const { sections, links } = letterOf(Buffer.from(mail)) ?? assert.fail("past a limit");
  const letters = sections.flatMap(({ content }) => {
    if (typeof content === "string") return [];
    if ("markup" in content) return content.markup;
    const text = content.map((span) => span.text).join("");
    return text.trim() && frameMarkup(true, '<div class="plain"></div>', `<div class="plain" dir="auto">${text}</div>`);
  });
  return { letters: letters.filter((letter) => letter.trim() !== ""), links };
}

/** Runs the gateway's renderer: client/mime/examples/letters.rs. */
export function renderForRecipient(mails: string[]): { body: string; links: string[] }[] {
  const program = process.env.FAIRPOST_LETTERS_BIN ?? path("../../../../target/debug/examples/letters");
  const input = mails.map((mail) => `${JSON.stringify(mail)}\n`).join("");
  const lines = execFileSync(program, { input, encoding: "utf8", maxBuffer: Infinity }).trimEnd().split("\n");
  return lines.map((line) => JSON.parse(line) as { body: string; links: string[] });
}
