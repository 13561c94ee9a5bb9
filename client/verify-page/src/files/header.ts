// The header of a mail or of one of its parts (RFC 5322, 2045, 2231).

import { ascii, type Bytes, decode, joined, utf8 } from "../bytes.ts";
import { ensure } from "../errors.ts";
import { HEADER_FIELDS } from "../report.ts";
import { fromQuotedPrintable } from "./mail.ts";

const MAX_HEADER = 256 * 1024;
/** The recipient's page truncates a longer field. */
export const MAX_FIELD = 16 * 1024;
/** RFC 5322 §2.1.1. */
export const MAX_LINE = 998;
/** A field with its name, or else a line of junk. */
const FIELD_OR_JUNK = /([!-9;-~]+)[ \t]*:[^\n]*(?:\n[ \t][^\n]*)*\n?|[^\n]+\n?/gy;
const BASE64_LINE = /^[A-Za-z0-9+/]*=*[ \t\f\r\n]*$/;
/** Those that the recipient's page reads. */
const CONTENT_FIELD = /^content-(disposition|id|location|transfer-encoding|type)$/i;
/** Only common parameters need no semicolon before them. Any other word may belong to a file name. */
const SEPARATOR = /;|[ \t](?=(?:boundary|charset|filename|format|name|size|type)=)/.source;
const PARAMETER = new RegExp(
  String.raw`(?:${SEPARATOR})[ \t]*([\w*-]+)[ \t]*=[ \t]*(?:"((?:[^"\\]|\\.)*)"?|([^;]*?)(?=${SEPARATOR}|$))`,
  "gi",
);
const MIME_FIELDS = ["content-type", "content-disposition", "content-transfer-encoding"];
const DISPLAYED_FIELDS = [...MIME_FIELDS, ...HEADER_FIELDS];
/** A parameter whose value is one word, with optional quotes or a comment. */
const WORD_PARAMETER = /^[^=]*=[ \t]*(["']?)[\w.:+-]*\1( \([\w .-]*\))?$/;

export interface Entity {
  /** All unfolded values of each field, by its name in lower case. */
  fields: Map<string, string[]>;
  /** The header from its first line of junk on, unless that line starts the body. It may be a text of the letter. */
  strayText: Bytes;
  body: Bytes;
  /** Mail programs may disagree on where the body starts, or on how to decode it. */
  isAmbiguous: boolean;
}

/**
 * As on the recipient's page, fields are read up to the empty line, also after junk. But the junk may be a text that
 * lacks the empty line before it, so it starts the body unless a new `Content-` field follows.
 */
export function parseEntity(part: Bytes, isMail: boolean): Entity {
  const fields = new Map<string, string[]>();
  let end = 0;
  let junkStart: number | undefined;
  let strayStart: number | undefined;
  let hasIrregularLine = false;
  let isBase64 = false;
  for (const [line, name = ""] of ascii(part.subarray(0, 2 * MAX_HEADER)).matchAll(FIELD_OR_JUNK)) {
    const mayBeDelimiter = line.startsWith("--");
    if (/^[\r\n]+$/.test(line) || (mayBeDelimiter && junkStart !== undefined)) break;
    if (name === "") {
      // A saved mail may have one line of text before its header. A file with more is no mail.
      const isBeforeMail = isMail && fields.size === 0;
      if (mayBeDelimiter || (isBeforeMail && (end > 0 || line.includes("\0")))) break;
      strayStart ??= end;
      // A line that is no base64 can't start a body in base64. An indented one continues the junk before it.
      if (!isBase64 || (BASE64_LINE.test(line) && !/^[ \t]/.test(line))) junkStart ??= end;
      hasIrregularLine = true;
      end += line.length;
      continue;
    }
    if (CONTENT_FIELD.test(name) && !fields.has(name.toLowerCase())) junkStart = undefined;
    const raw = part.subarray(end + line.indexOf(":") + 1, end + line.length);
    const values = fields.get(name.toLowerCase()) ?? [];
    const text = decode(raw, "utf-8");
    hasIrregularLine ||= name.length > MAX_LINE || line[name.length] !== ":";
    // Mail programs have to guess the charset of such a field.
    hasIrregularLine ||= text === undefined && DISPLAYED_FIELDS.includes(name.toLowerCase());
    values.push((text ?? ascii(raw)).replace(/[\r\n]/g, ""));
    fields.set(name.toLowerCase(), values);
    if (values.length === 1 && /^content-transfer-encoding$/i.test(name)) isBase64 = token(values[0]) === "base64";
    end += line.length;
    ensure((junkStart ?? end) <= MAX_HEADER, "a header is too long");
  }
  const emptyLine = /^\r?\n/.exec(ascii(part.subarray(end, end + 2)))?.[0] ?? "";
  const lacksEmptyLine = emptyLine === "" && end < part.length;
  const hasIrregularField = MIME_FIELDS.some((name) =>
    fields.get(name)?.some((value, _, [first]) => value !== first || !isRegular(value)),
  );
  const isAmbiguous = lacksEmptyLine || hasIrregularLine || hasIrregularField;
  const lineBreak = /\r?\n$/.exec(ascii(part.subarray(Math.max(end - 2, 0), end)))?.[0] ?? "";
  const strayEnd = junkStart ?? end - lineBreak.length;
  const strayText = part.subarray(strayStart ?? strayEnd, strayEnd);
  return { fields, strayText, body: part.subarray(junkStart ?? end + emptyLine.length), isAmbiguous };
}

/** Whether a MIME field avoids the syntax that parsers resolve differently, such as a repeated parameter. */
function isRegular(field: string): boolean {
  if (utf8(field).length > MAX_FIELD || /(?!\t)\p{Cc}/u.test(field)) return false;
  const names = new Set<string>();
  for (const [source, name = ""] of field.matchAll(PARAMETER)) {
    // RFC 2231: `name*`, `name*0` and `name*0*` are all the first section.
    const key = name.toLowerCase().replace(/\*(\d*)\*?$/, (_, section: string) => `*${section || "0"}`);
    if (names.has(key) || !source.startsWith(";")) return false;
    names.add(key);
    // Only the first section may name a charset.
    if (/\*[1-9]\d*\*$/.test(name) && source.split("'").length > 2) return false;
    if (/^(charset|format|delsp)$/.test(key) && !WORD_PARAMETER.test(source.trimEnd())) return false;
    const controlsDecoding = /^(boundary|charset|format|delsp)\b/i.test(name);
    if (controlsDecoding && (name.includes("*") || /[^\t -~]|\\|=\?/.test(source))) return false;
  }
  for (const name of names) {
    const [stem = "", section = "0", ...rest] = name.split("*");
    const followsSection = /^[1-9]\d*$/.test(section) && names.has(`${stem}*${Number(section) - 1}`);
    if (rest.length > 0 || (section !== "0" && !followsSection)) return false;
  }
  return /^[ \t]*([\w.+/-]+[ \t;]*(\([\w .-]*\))?)?$/.test(field.replace(PARAMETER, ""));
}

/** RFC 5322 §3.2.2. */
export function withoutComments(field: string): string {
  if (!field.includes("(")) return field;
  let [value, depth] = ["", 0];
  let [isQuoted, isEscaped] = [false, false];
  for (const char of field) {
    const isInComment = depth > 0;
    if (isEscaped) isEscaped = false;
    else if (char === "\\") isEscaped = isQuoted || isInComment;
    else if (char === '"' && !isInComment) isQuoted = !isQuoted;
    else if (char === "(" && !isQuoted) depth++;
    else if (char === ")" && isInComment) depth--;
    if (!isInComment && depth === 0) value += char;
  }
  return value;
}

/** A field's value without parameters and comments, in lower case. */
export const token = (value = ""): string =>
  /^[\s"']*([^\s;("']*)/.exec(withoutComments(value))?.[1]?.toLowerCase() ?? "";

/** The first occurrence counts, as on the recipient's page. */
export function parameter(field: string, name: string): string | undefined {
  const all = new Map<string, string>();
  for (const [, key = "", quoted, bare = ""] of [...field.matchAll(PARAMETER)].reverse())
    all.set(key.toLowerCase(), quoted?.replace(/\\(["\\() ])/g, "$1") ?? bare.trim());
  const sections: Bytes[] = [];
  let charset = "";
  for (let index = 0; ; index++) {
    const plain = all.get(`${name}*${index}`);
    let encoded = all.get(`${name}*${index}*`) ?? (index === 0 ? all.get(`${name}*`) : undefined);
    if (encoded !== undefined && index === 0)
      [, charset = "", encoded] = /^(?:([^']*)'[^']*')?(.*)/s.exec(encoded) ?? [];
    else if (encoded?.startsWith(`${charset}'`)) encoded = encoded.replace(/^[^']*'[^']*'/, "");
    if (encoded !== undefined)
      sections.push(fromQuotedPrintable(utf8(encoded.replaceAll("=", "=3D").replaceAll("%", "="))));
    else if (plain !== undefined) sections.push(utf8(plain));
    else break;
  }
  const bytes = joined(sections);
  return sections.length > 0 ? (decode(bytes, charset || "utf-8") ?? ascii(bytes)) : all.get(name);
}
