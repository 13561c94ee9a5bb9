// The invariants of a letter. Each check returns what is wrong.

import { execFileSync } from "node:child_process";

import { SCREEN } from "../../src/files/html/rules.ts";
import { call, type Engine } from "./engines.ts";
import { htmlMail } from "./generator.ts";
import type { Source } from "./in-browser.ts";
import type { Box, Cell, Reading } from "./reading.ts";
import { EXHIBIT_PAGE, originalPage, recipientPage, renderForExhibit, renderForRecipient } from "./views.ts";

const [PHONE_WIDTH, DESKTOP_WIDTH] = [390, 1280];
/** A4 within the margins of each page, in CSS pixels. */
const PAPER_WIDTHS = { recipient: 718, exhibit: 643 };
/** About a thousand pages of A4. */
const MAX_PAGE_HEIGHT = 1_100_000;

interface View extends Reading {
  name: string;
}

function sourcesOf(mail: string): Record<"recipient" | "exhibit", Source> {
  return {
    recipient: { page: recipientPage(renderForRecipient([mail])[0]?.body ?? "") },
    exhibit: { page: EXHIBIT_PAGE, mail },
  };
}

async function readViews(engine: Engine, reader: string, source: Source, widths: number[]): Promise<View[]> {
  const readings = await call(engine, "read", source, widths);
  return readings.map((reading, index) => ({ ...reading, name: `${reader} at ${widths[index] ?? 0}px` }));
}

/** The text of the PDF. */
async function print(engine: Engine, source: Source): Promise<string | undefined> {
  if (!engine.print) return undefined;
  await call(engine, "show", source);
  return execFileSync("pdftotext", ["-raw", "-", "-"], { input: await engine.print(), encoding: "utf8" });
}

/** The words that `others` lacks, each as often as it does. */
function without(words: string[], others: string[]): string[] {
  const counts = new Map<string, number>();
  for (const word of others) counts.set(word, (counts.get(word) ?? 0) + 1);
  return words.filter((word) => (counts.set(word, (counts.get(word) ?? 0) - 1).get(word) ?? 0) < 0);
}

const tokensOf = (text: string): string[] =>
  text
    .normalize("NFKC")
    .toLowerCase()
    .match(/[a-z0-9]+|−/g) ?? [];
const textOf = ({ words }: Reading): string => words.map((word) => word.split(" ")[0]).join(" ");

const labelled = (name: string, differences: Record<string, string[]>): string[] =>
  Object.entries(differences).flatMap(([kind, all]) =>
    all.length ? `${name}, ${kind}: ${all.slice(0, 9).join(", ")}` : [],
  );

/** How much of the smaller of two boxes lies within the other's rows, or columns. */
const share = (a: Box, b: Box, [start, end]: readonly [keyof Box, keyof Box]): number =>
  (Math.min(a[end], b[end]) - Math.max(a[start], b[start])) / Math.min(a[end] - a[start], b[end] - b[start]);

/** The figures that have left a cell of their row or a cell above them, or whose line has broken. */
function movedFigures(original: Cell[], shown: Cell[]): string[] {
  const [rows, columns] = [["top", "bottom"] as const, ["left", "right"] as const];
  const shownCells = new Map(shown.map((cell) => [cell.key, cell]));
  const pairs = original.flatMap((before) => {
    const after = shownCells.get(before.key);
    return after ? [{ before, after }] : [];
  });
  return pairs.flatMap(({ before, after }) => {
    if (!/\d[.,]\d\d/.test(before.key)) return [];
    const moves = pairs.flatMap((other) => {
      if (other.before === before || other.before.group !== before.group) return [];
      const [row, column] = [rows, columns].map((axis) => share(before.box, other.before.box, axis)) as [
        number,
        number,
      ];
      const [newRow, newColumn] = [rows, columns].map((axis) => share(after.box, other.after.box, axis)) as [
        number,
        number,
      ];
      const isAbove = row < 0.1 && other.before.box.top < before.box.top;
      const hasLeftRow = row > 0.9 && column < 0.1 && newRow < 0.5;
      const hasChangedColumn = isAbove && ((column > 0.9 && newColumn < 0.5) || (column < 0.1 && newColumn > 0.9));
      return hasLeftRow || hasChangedColumn ? `${before.key} from ${other.before.key}` : [];
    });
    const isBroken = !/[a-z]/i.test(before.key) && after.lines > before.lines;
    return isBroken ? [...moves, `${before.key} is broken`] : moves;
  });
}

/** 1. Every view has the words of the original in their rows and columns, both PDFs have them, and none warns. */
export async function checkHonest(engine: Engine, html: string, { hasFullSize = false } = {}): Promise<string[]> {
  const originalSource = { page: originalPage(html), isOriginal: true };
  const [original] = await call(engine, "read", originalSource, [SCREEN.width]);
  if (!original?.words.length) return ["the original has no words"];
  // Only a printout has generated text. That of the original may cut words off, so those come from the screen.
  const originalPrintout = html.includes("content:") ? await print(engine, originalSource) : undefined;
  const generated = without(tokensOf(originalPrintout ?? ""), tokensOf(textOf(original)));
  const expectedTokens = [...tokensOf(textOf(original)), ...generated.filter((token) => /^(g\d+|−)$/.test(token))];
  const faults: string[] = [];
  for (const [reader, source] of Object.entries(sourcesOf(htmlMail(html)))) {
    const views = await readViews(engine, reader, source, [PHONE_WIDTH, DESKTOP_WIDTH]);
    const paperWidth = reader === "exhibit" ? PAPER_WIDTHS.exhibit : PAPER_WIDTHS.recipient;
    views.push(
      ...((await engine.asOnPaper?.(() => readViews(engine, `${reader} on paper`, source, [paperWidth]))) ?? []),
    );
    for (const view of views) {
      const differences = {
        lost: without(original.words, view.words),
        added: without(view.words, original.words),
        moved: movedFigures(original.cells, view.cells),
        illegible: view.faults,
        page: view.pageFaults,
        warned: view.isWarnedOf ? ["of an honest letter"] : [],
        scaled: hasFullSize && view.scale < 0.985 ? [String(view.scale)] : [],
      };
      faults.push(...labelled(view.name, differences));
    }
    const printout = await print(engine, source);
    if (printout === undefined) continue;
    const isDoubled = without([...expectedTokens, ...expectedTokens], tokensOf(printout)).length === 0;
    const differences = {
      "not printed": without(expectedTokens, tokensOf(printout)),
      printed: [...(printout.match(/BUTTON|Save image/g) ?? []), ...(isDoubled ? ["the ruler"] : [])],
    };
    faults.push(...labelled(`${reader}'s PDF`, differences));
  }
  return faults;
}

/** 2. The recipient can read each word of the exhibit, or the exhibit warns. The page around it is untouched. */
export async function checkHostile(
  engine: Engine,
  html: string,
  { isWarnedOf }: { isWarnedOf?: boolean } = {},
): Promise<string[]> {
  const sources = sourcesOf(htmlMail(html));
  const views = await readViews(engine, "recipient", sources.recipient, [PHONE_WIDTH, DESKTOP_WIDTH]);
  const [exhibit] = await readViews(engine, "exhibit", sources.exhibit, [DESKTOP_WIDTH]);
  if (!exhibit) return ["no exhibit"];
  const onPaper = await engine.asOnPaper?.(() =>
    readViews(engine, "recipient on paper", sources.recipient, [PAPER_WIDTHS.recipient]),
  );
  const faults = [...views, exhibit, ...(onPaper ?? [])].flatMap(({ name, pageFaults }) =>
    labelled(name, { page: pageFaults }),
  );
  if (exhibit.isWarnedOf) return isWarnedOf === false ? [...faults, "a warning"] : faults;
  if (isWarnedOf) faults.push("no warning");
  const printed = (await print(engine, sources.exhibit))?.match(/w\d+/g) ?? [];
  return faults.concat(
    views.flatMap(({ name, characters, faults: illegible }) =>
      labelled(name, {
        illegible,
        "other words": characters === exhibit.characters ? [] : [characters],
        "only printed": printed.filter((word) => !characters.includes(word)),
      }),
    ),
  );
}

/** Black words that lie on a black border can be told apart on the screen. */
export async function checkDarkBorder(engine: Engine): Promise<string[]> {
  const pictures = new Set<string>();
  for (const amount of ["1.00", "9.00"]) {
    const html = `<p>${amount}<br><span style='border-top:30px solid #000;padding-left:200px'>w1</span>`;
    await call(engine, "show", sourcesOf(htmlMail(html)).recipient);
    const picture = await engine.screenshot?.();
    if (!picture) return [];
    pictures.add(picture.toString("base64"));
  }
  return pictures.size === 2 ? [] : ["the amount is invisible"];
}

/** Both pages lay the letter out, on a sheet that a printer can finish. A hang ends at the engine's timeout. */
export async function checkSlow(engine: Engine, html: string): Promise<string[]> {
  const heights = [];
  for (const source of Object.values(sourcesOf(htmlMail(html)))) heights.push(await call(engine, "show", source));
  return heights.filter((height) => height > MAX_PAGE_HEIGHT).map((height) => `a page of ${height}px`);
}

/** Plain text keeps its columns in every view. Its prose wraps, and only wide columns scale it. */
export async function checkColumns(engine: Engine): Promise<string[]> {
  const faults = [];
  for (const gap of [4, 70]) {
    const rows = [
      `Item${" ".repeat(gap)}     Debit    Credit`,
      `WWW, mm${" ".repeat(gap)} 260.00`,
      `ill${" ".repeat(gap)}                35.00`,
    ];
    const text = [...rows, "", "Tabs\t\tfirst", "a\t\t12.00", "", "prose.  ".repeat(40)].join("\r\n");
    for (const [reader, source] of Object.entries(sourcesOf(`\r\n${text}`))) {
      for (const { name, boxes, scale, pageFaults, faults: illegible } of await readViews(engine, reader, source, [
        PHONE_WIDTH,
        DESKTOP_WIDTH,
      ])) {
        const isUnder = (figure: string, heading: string): boolean => {
          const [below, above] = [boxes[figure], boxes[heading]];
          return !!below && !!above && Math.abs(below.right - above.right) < 2;
        };
        const pairs = Object.entries({ "260.00": "Debit", "35.00": "Credit", "12.00": "first" });
        const moved = pairs.filter(([figure, heading]) => !isUnder(figure, heading)).map(([figure]) => figure);
        const scaled = gap === 4 && scale < 0.99 ? [String(scale)] : [];
        faults.push(...labelled(name, { moved, scaled, illegible, page: pageFaults }));
      }
      if ((await print(engine, source))?.includes("Debit Credit") === false)
        faults.push(`${reader}'s PDF: a broken row`);
    }
  }
  return faults;
}

/** 3. Both walkers write the same bytes, from the same alternative. */
export function checkSameBytes(mails: string[]): string[] {
  return renderForRecipient(mails).flatMap(({ body, links }, index) => {
    const mail = mails[index] ?? "";
    const exhibit = renderForExhibit(mail);
    const [found, expected] = [[body, ...links].join("\n"), [exhibit.letters.join(""), ...exhibit.links].join("\n")];
    if (found === expected) return [];
    let at = 0;
    while (found[at] === expected[at]) at++;
    const excerpt = (text: string): string => text.slice(Math.max(at - 100, 0), at + 100);
    return `${JSON.stringify(mail)}\nrecipient: ${excerpt(found)}\nexhibit:   ${excerpt(expected)}`;
  });
}

/** Removes tags, declarations and words from a letter, as long as it still fails. */
export async function shrink(html: string, fails: (html: string) => Promise<boolean>): Promise<string> {
  let tokens = html.match(/[a-z-]+:[^;"'{}<>]*;|<[^<>]*style="|<[^<>]*>|[^<>{}:;" ]+|[^]/g) ?? ([] as string[]);
  const deadline = Date.now() + 20_000;
  for (let size = tokens.length >> 1; size > 0; size >>= 1) {
    for (let start = tokens.length - size; start >= 0 && Date.now() < deadline; start -= size) {
      const rest = [...tokens.slice(0, start), ...tokens.slice(start + size)];
      if (await fails(rest.join(""))) tokens = rest;
    }
  }
  return tokens.join("");
}
