// The three invariants of a letter. Each check returns what is wrong.

import { execFileSync } from "node:child_process";

import type { Page } from "playwright-core";

import { htmlMail } from "./generator.ts";
import type { InBrowser, Reading } from "./in-browser.ts";
import {
  BROWSER_SCRIPT,
  exhibitPage,
  originalPage,
  recipientPage,
  renderForExhibit,
  renderForRecipient,
} from "./views.ts";

export interface Engine {
  /** The value of an expression, which may be a promise, in a page that has run `BROWSER_SCRIPT`. */
  evaluate: (expression: string) => Promise<unknown>;
  /** A page for printing. Only Chromium has one. */
  printer?: Page;
}

const WIDTHS = [390, 1280];
/** A4 within the margins of each page, in CSS pixels. */
const PAPER_WIDTHS = { recipient: 718, exhibit: 643 };
const MARGIN = { left: "10mm", right: "10mm", top: "10mm", bottom: "10mm" };

function call<K extends keyof InBrowser>(
  { evaluate }: Engine,
  name: K,
  ...args: Parameters<InBrowser[K]>
): Promise<Awaited<ReturnType<InBrowser[K]>>> {
  return evaluate(`inBrowser.${name}(...${JSON.stringify(args)})`) as Promise<Awaited<ReturnType<InBrowser[K]>>>;
}

interface View extends Reading {
  name: string;
  /** The text of the PDF. */
  printout?: string;
}

async function readViews(engine: Engine, html: string, makesPdf: boolean, lackingFunction = ""): Promise<View[]> {
  const degrade = (page: string): string =>
    lackingFunction ? page.replace(new RegExp(`\\b${lackingFunction}\\(`, "g"), "unknown(") : page;
  const mail = htmlMail(html);
  const pages = {
    recipient: degrade(recipientPage(renderForRecipient([mail])[0]?.body ?? "")),
    exhibit: exhibitPage(await call(engine, "exhibit", mail)),
  };
  const names = Object.keys(pages).flatMap((reader) => WIDTHS.map((width) => `${reader} at ${width}px`));
  const readings = await call(engine, "readAll", Object.values(pages), WIDTHS, false);
  const views: View[] = readings.map((reading, index) => ({ ...reading, name: names[index] ?? "" }));
  const { printer } = engine;
  if (!printer) return views;
  for (const reader of ["recipient", "exhibit"] as const) {
    await printer.setViewportSize({ width: PAPER_WIDTHS[reader], height: 1000 });
    await printer.setContent(pages[reader]);
    if (await printer.evaluate("!globalThis.inBrowser")) await printer.evaluate(BROWSER_SCRIPT);
    const reading = await call({ evaluate: (code) => printer.evaluate(code) }, "readPrintout", reader === "exhibit");
    const input = makesPdf ? await printer.pdf({ format: "A4", margin: MARGIN }) : undefined;
    const printout = input && execFileSync("pdftotext", ["-raw", "-", "-"], { input, encoding: "utf8" });
    views.push({ ...reading, name: `${reader} on A4`, printout });
  }
  return views;
}

/** The words that `others` lacks, each as often as it does. */
function without(words: string[], others: string[]): string[] {
  const counts = new Map<string, number>();
  for (const word of others) counts.set(word, (counts.get(word) ?? 0) + 1);
  return words.filter((word) => (counts.set(word, (counts.get(word) ?? 0) - 1).get(word) ?? 0) < 0);
}

/** 1. Every view has the words of the original with their emphasis, and so has the PDF. */
export async function checkHonest(engine: Engine, html: string): Promise<string[]> {
  const [original] = await call(engine, "readAll", [originalPage(html)], [1280], true);
  if (!original?.words.length) return ["the original has no words"];
  return (await readViews(engine, html, true)).flatMap(({ name, words, faults, printout }) => {
    const tokens = (text: string): string[] => text.normalize("NFKC").match(/[A-Za-z0-9]+/g) ?? [];
    const shown = tokens(words.map((word) => word.split(" ")[0]).join(" "));
    const differences = {
      lost: without(original.words, words),
      added: without(words, original.words),
      illegible: faults,
      "not printed": printout === undefined ? [] : without(shown, tokens(printout)),
      // The PDF has such a line on both pages.
      "cut by a page break": without(tokens(printout ?? ""), shown).filter((word) => /^w\d+x*$/.test(word)),
      printed: printout?.match(/BUTTON|Save image/g) ?? [],
    };
    return Object.entries(differences).flatMap(([kind, all]) =>
      all.length ? `${name}, ${kind}: ${all.join(", ")}` : [],
    );
  });
}

/** 2. Every view has the same words, and each is legible, also if the recipient's browser lacks a function. */
export async function checkHostile(engine: Engine, html: string, lackingFunction: string): Promise<string[]> {
  const views = await readViews(engine, html, false, lackingFunction);
  return views.flatMap(({ name, characters, faults }) =>
    [...faults, ...(characters === views[0]?.characters ? [] : ["other words"])].map((fault) => `${name}, ${fault}`),
  );
}

/** 3. Both walkers write the same bytes, from the same alternative. */
export function checkSameBytes(mails: string[]): string[] {
  return renderForRecipient(mails).flatMap(({ body, links }, index) => {
    const mail = mails[index] ?? "";
    const exhibit = renderForExhibit(mail);
    const plainTags = /<article class="text"><div class="plain" dir="auto">|<\/div><\/article>/g;
    const [found, expected] = [
      [body.replace(plainTags, ""), ...links].join("\n"),
      [exhibit.letters.join(""), ...exhibit.links].join("\n"),
    ];
    return found === expected ? [] : `${JSON.stringify(mail)}\nrecipient: ${found}\nexhibit:   ${expected}`;
  });
}

/** Removes tags, declarations and words from a letter, as long as it still fails. */
export async function shrink(html: string, fails: (html: string) => Promise<boolean>): Promise<string> {
  let tokens = html.match(/[a-z-]+:[^;"'{}<>]*;|<[^<>]*style="|<[^<>]*>|[^<>{}:;" ]+|[^]/g) ?? ([] as string[]);
  const deadline = Date.now() + 60_000;
  for (let size = tokens.length >> 1; size > 0; size >>= 1) {
    for (let start = tokens.length - size; start >= 0 && Date.now() < deadline; start -= size) {
      const rest = [...tokens.slice(0, start), ...tokens.slice(start + size)];
      if (await fails(rest.join(""))) tokens = rest;
    }
  }
  return tokens.join("");
}
