// The attachments of a verified mail (RFC 2045, 2046, 2231), with the bytes that a mail program saves.

import { ascii, type Bytes, decode, digest, fromBase64, hex, joined, utf8 } from "../bytes.ts";
import { ensure, Invalid } from "../errors.ts";
import type { Attachment } from "../report.ts";
import { fromQuotedPrintable } from "./mail.ts";
import { decodeWords } from "./subject.ts";

const [MAX_PARTS, MAX_DEPTH, MAX_HEADER] = [10_000, 16, 256 * 1024];
const PARAMETER = /;\s*([\w*-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"?|([^;]*))/g;

/** Absent if the mail is malformed or past a limit: an incomplete list would look complete. */
export function attachmentsOf(mail: Bytes): Attachment[] | undefined {
  const found: Attachment[] = [];
  let count = 0;
  const visit = (part: Bytes, depth: number, parent: string, place: number): void => {
    ensure(++count <= MAX_PARTS && depth <= MAX_DEPTH, "too many parts");
    const { field, body } = split(part);
    const [type, disposition] = [field("content-type"), field("content-disposition")];
    const media = token(type) || (parent === "multipart/digest" ? "message/rfc822" : "text/plain");
    if (media.startsWith("multipart/")) {
      for (const [index, child] of children(body, parameter(type, "boundary") ?? "").entries())
        visit(child, depth + 1, media, index);
      return;
    }
    const name = parameter(disposition, "filename") ?? parameter(type, "name");
    const isText = /^text\/(plain|html)$/.test(media) && (parent !== "multipart/related" || place === 0);
    if (isText && name === undefined && token(disposition) !== "attachment") return;
    const content = decoded(body, token(field("content-transfer-encoding")));
    found.push({ name: name && decodeWords(name), bytes: content.length, sha256: hex(digest(content)) });
  };
  try {
    visit(mail, 0, "", 0);
    return found;
  } catch (error) {
    if (error instanceof Invalid) return undefined;
    throw error;
  }
}

const token = (value: string): string => /^\s*([^\s;(]*)/.exec(value)?.[1]?.toLowerCase() ?? "";

function split(part: Bytes): { field: (name: string) => string; body: Bytes } {
  const gap = /(^|\n)\r?\n/.exec(ascii(part.subarray(0, MAX_HEADER)));
  ensure(gap !== null || part.length <= MAX_HEADER, "a header is too long");
  const header = part.subarray(0, gap ? gap.index + gap[0].length : part.length);
  const lines = (decode(header, "utf-8") ?? ascii(header)).replace(/^\ufeff|\r?\n(?=[ \t])/g, "").split("\n");
  const field = (name: string): string => {
    const start = new RegExp(`^${name}[ \t]*:`, "i");
    return (
      lines
        .filter((line) => start.test(line))
        .at(-1)
        ?.replace(start, "") ?? ""
    );
  };
  return { field, body: part.subarray(header.length) };
}

function parameter(field: string, name: string): string | undefined {
  const all = new Map<string, string>();
  for (const [, key = "", quoted, bare = ""] of field.matchAll(PARAMETER))
    all.set(key.toLowerCase(), quoted?.replace(/\\(.)/g, "$1") ?? bare.trim());
  const sections: Bytes[] = [];
  let charset = "";
  for (let index = 0; ; index++) {
    const plain = all.get(`${name}*${index}`);
    let encoded = all.get(`${name}*${index}*`) ?? (index === 0 ? all.get(`${name}*`) : undefined);
    if (encoded !== undefined && index === 0)
      [, charset = "", encoded] = /^(?:([^']*)'[^']*')?(.*)/s.exec(encoded) ?? [];
    if (encoded !== undefined)
      sections.push(fromQuotedPrintable(utf8(encoded.replaceAll("=", "=3D").replaceAll("%", "="))));
    else if (plain !== undefined) sections.push(utf8(plain));
    else break;
  }
  const bytes = joined(sections);
  return sections.length > 0 ? (decode(bytes, charset || "utf-8") ?? ascii(bytes)) : all.get(name);
}

/** The line end before a delimiter belongs to the delimiter. */
function children(body: Bytes, boundary: string): Bytes[] {
  ensure(boundary !== "" && boundary.length <= 998, "no usable boundary");
  const delimiter = new RegExp(`(?:^|\\r?\\n)--${boundary.replace(/\W/g, "\\$&")}(--)?[ \\t]*(?:\\r?\\n|$)`, "g");
  const parts: Bytes[] = [];
  let start: number | undefined;
  for (const { 0: line, 1: isLast, index } of ascii(body).matchAll(delimiter)) {
    if (start !== undefined) parts.push(body.subarray(start, index));
    if (isLast) return parts;
    ensure(parts.length <= MAX_PARTS, "too many parts");
    start = index + line.length;
  }
  throw new Invalid("a multipart has no end");
}

function decoded(body: Bytes, encoding: string): Bytes {
  if (encoding === "quoted-printable") return fromQuotedPrintable(body, body.includes(0x0d));
  const content = encoding === "base64" ? fromBase64(ascii(body)) : body;
  ensure(content !== undefined, "malformed base64");
  return content;
}
