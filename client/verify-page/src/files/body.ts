// From the bytes of a text part to its characters and lines.

import { ascii, type Bytes, decode, hex } from "../bytes.ts";
import type { Span } from "../report.ts";

const BYTE_ORDER_MARKS = { efbbbf: "utf-8", fffe: "utf-16le", feff: "utf-16be" };
/** How far into HTML a `<meta>` charset is looked for. */
const META_RANGE = 16 * 1024;

/** Tries the charsets in the same order as the recipient's page. Lines end in LF. */
export function decodeText(bytes: Bytes, label: string, isHtml: boolean): { text: string; isGuess: boolean } {
  const isUndeclared = ["", "us-ascii", "ascii", "ansi_x3.4-1968"].includes(label);
  const bom = Object.entries(BYTE_ORDER_MARKS).find(([mark]) => hex(bytes.subarray(0, 3)).startsWith(mark))?.[1];
  const isJis = (isUndeclared || label === "utf-8") && bytes.includes(0x1b) && ascii(bytes).includes("\x1b$");
  const charset = bom ?? (isJis ? "iso-2022-jp" : isUndeclared ? "utf-8" : label);
  const exact = decode(bytes, charset) ?? (isHtml && isUndeclared ? decode(bytes, metaCharset(bytes)) : undefined);
  const text = exact ?? guessText(bytes, charset);
  // Not all mail programs let the content overrule the label.
  const overrulesLabel = !isUndeclared && !charset.startsWith(label);
  return { text: text.replace(/^\ufeff/, "").replace(/\r\n?/g, "\n"), isGuess: exact === undefined || overrulesLabel };
}

const metaCharset = (html: Bytes): string =>
  /<meta[^<>]*?charset[\s="']+([\w-]+)/i.exec(ascii(html.subarray(0, META_RANGE)))?.[1] ?? "";

/** A few damaged characters leave a text in its charset. Otherwise it is most likely Windows-1252. */
function guessText(bytes: Bytes, charset: string): string {
  const isKnown = decode(new Uint8Array(), charset) !== undefined;
  const text = new TextDecoder(isKnown ? charset : "utf-8").decode(bytes);
  const nonAscii = text.replace(/\p{ASCII}+/gu, "");
  return 3 * nonAscii.replaceAll("\ufffd", "").length >= 2 * nonAscii.length ? text : ascii(bytes);
}

/** Joins the soft line breaks of `format=flowed` (RFC 3676). */
export function unflow(text: string, deletesSpace: boolean): string {
  const chunks: string[] = [];
  let openQuote: string | undefined;
  for (const line of text.split("\n")) {
    const [, quote = "", content = ""] = /^(>*) ?(.*)/s.exec(line) ?? [];
    const isSignature = content === "-- ";
    const isFlowed = content.endsWith(" ") && !isSignature;
    if (openQuote !== quote || isSignature) chunks.push(`\n${quote && `${quote} `}`);
    chunks.push(isFlowed && deletesSpace ? content.slice(0, -1) : content);
    openQuote = isFlowed ? quote : undefined;
  }
  return chunks.join("").slice(1);
}

/** More empty lines than these are counted instead, so that no text hides behind empty pages. */
const MAX_EMPTY_LINES = 8;

export function shortenGaps(text: string): Span[] {
  const spans: Span[] = [];
  let start = 0;
  for (const { 0: gap, index } of text.matchAll(/\n\s*\n/g)) {
    const emptyLines = gap.split("\n").length - 2;
    if (emptyLines <= MAX_EMPTY_LINES) continue;
    spans.push({ text: text.slice(start, index + 1) }, { text: String(emptyLines), mark: "gap" });
    start = index + gap.length - 1;
  }
  return [...spans, { text: text.slice(start) }];
}
