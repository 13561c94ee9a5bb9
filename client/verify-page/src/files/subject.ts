// The subject of an opened mail (RFC 5322, RFC 2047).

import { ascii, type Bytes, concat, decode, fromBase64, joined, utf8 } from "../bytes.ts";
import { fromQuotedPrintable } from "./mail.ts";

/** As on the recipient's page, its text may have 16 unescaped question marks, but not the start of another word. */
const WORD = /=\?([\w-]+)(?:\*[\w-]+)?\?([bq])\?((?:(?:[^?\s]*[^?\s=])?\?(?!=)){0,16}[^?\s]*)\?=/gi;
const MAX_HEADER = 256 * 1024;
const MAX_SUBJECT = 4096;

/** Absent unless the mail has exactly one: mail programs differ in which of several they show. */
export function subjectOf(mail: Bytes): string | undefined {
  const start = ascii(mail.subarray(0, MAX_HEADER));
  const end = start.search(/(^|\n)\r?\n/);
  if (end < 0 && mail.length > MAX_HEADER) return undefined;
  const bytes = mail.subarray(0, end < 0 ? mail.length : end);
  const header = (decode(bytes, "utf-8") ?? ascii(bytes)).replace(/\r?\n(?=[ \t])/g, "");
  const [field, ...others] = header.split("\n").filter((line) => /^subject[ \t]*:/i.test(line));
  if (field === undefined || others.length > 0 || field.length > MAX_SUBJECT) return undefined;
  return decodeWords(field.slice(field.indexOf(":") + 1).trim());
}

/** Some senders join several padded runs of base64 in one word. */
function fromPaddedRuns(data: string): Bytes | undefined {
  const runs = data.split(/=+/).map(fromBase64);
  return runs.every((run) => run !== undefined) ? joined(runs) : undefined;
}

/** Whether mail programs may read an encoded word differently: it is malformed, or has a raw 8-bit character. */
export const hasIrregularWord = (text: string): boolean =>
  /=\?[^?]*\?[bq]\?/i.test(decodeWords(text)) || /=\?[^?]*\?q\?[^?]*[\u0080-\uffff]/i.test(text);

export function decodeWords(text: string): string {
  // Adjacent words of one charset are decoded together, since some programs split a character between them.
  const runs: (string | { charset: string; bytes: Bytes; raw: string })[] = [];
  let at = 0;
  for (const { 0: raw, 1: charset = "", 2: encoding = "", 3: data = "", index } of text.matchAll(WORD)) {
    const spaced = data.replaceAll("_", " ");
    // A raw 8-bit character in a word of Latin-1 was one byte.
    const isLatin1 = /^(iso-8859-15?|windows-1252)$/i.test(charset) && !/[\u0100-\uffff]/.test(data);
    const source = isLatin1 ? Uint8Array.from(spaced, (char) => char.charCodeAt(0)) : utf8(spaced);
    const bytes = /b/i.test(encoding) ? fromPaddedRuns(data) : fromQuotedPrintable(source);
    if (!bytes) continue;
    const gap = text.slice(at, index);
    if (gap.trim() !== "") runs.push(gap);
    const last = runs.at(-1);
    // A word of ISO-2022-JP ends with an escape sequence, and two in a row are an error in the Encoding Standard.
    const startsAnew = bytes[0] === 0x1b;
    if (typeof last === "object" && last.charset.toLowerCase() === charset.toLowerCase() && !startsAnew) {
      Object.assign(last, { bytes: concat(last.bytes, bytes), raw: `${last.raw} ${raw}` });
    } else {
      runs.push({ charset, bytes, raw });
    }
    at = index + raw.length;
  }
  const decoded = runs.map((run) => (typeof run === "string" ? run : (decode(run.bytes, run.charset) ?? run.raw)));
  return decoded.join("") + text.slice(at);
}
