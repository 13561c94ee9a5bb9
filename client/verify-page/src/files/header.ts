// The header of a mail or of one of its parts (RFC 5322, 2045, 2231).

import { ascii, type Bytes, decode, joined, utf8 } from "../bytes.ts";
import { ensure } from "../errors.ts";
import { fromQuotedPrintable } from "./mail.ts";

const MAX_HEADER = 256 * 1024;
/** The recipient's page truncates a longer field. */
const MAX_FIELD = 16 * 1024;
const FIELD = /([!-9;-~]+)[ \t]*:[^\n]*(?:\n[ \t][^\n]*)*\n?/gy;
const PARAMETER = /;[ \t]*([\w*-]+)[ \t]*=[ \t]*(?:"((?:[^"\\]|\\.)*)"?|([^;]*))/g;
const MIME_FIELDS = ["content-type", "content-disposition", "content-transfer-encoding"];

export interface Entity {
  /** All unfolded values of each field, by its name in lower case. */
  fields: Map<string, string[]>;
  body: Bytes;
  /** Mail programs may disagree on where the body starts, or on how to decode it. */
  isAmbiguous: boolean;
}

/** As on the recipient's page, the first line that is not a field starts the body. */
export function parseEntity(part: Bytes): Entity {
  const fields = new Map<string, string[]>();
  let end = 0;
  for (const [line, name = ""] of ascii(part.subarray(0, 2 * MAX_HEADER)).matchAll(FIELD)) {
    const raw = part.subarray(end + line.indexOf(":") + 1, end + line.length);
    const values = fields.get(name.toLowerCase()) ?? [];
    values.push((decode(raw, "utf-8") ?? ascii(raw)).replace(/[\r\n]/g, ""));
    fields.set(name.toLowerCase(), values);
    end += line.length;
    ensure(end <= MAX_HEADER, "a header is too long");
  }
  const emptyLine = /^\r?\n/.exec(ascii(part.subarray(end, end + 2)))?.[0] ?? "";
  const lacksEmptyLine = emptyLine === "" && end < part.length;
  const hasIrregularField = MIME_FIELDS.some((name) =>
    fields.get(name)?.some((value, _, [first]) => value !== first || !isRegular(value)),
  );
  return { fields, body: part.subarray(end + emptyLine.length), isAmbiguous: lacksEmptyLine || hasIrregularField };
}

/** Whether a MIME field avoids the syntax that parsers resolve differently, such as a repeated parameter. */
function isRegular(field: string): boolean {
  if (utf8(field).length > MAX_FIELD) return false;
  const names = new Set<string>();
  for (const [source, name = ""] of field.matchAll(PARAMETER)) {
    if (names.has(name.toLowerCase())) return false;
    names.add(name.toLowerCase());
    const controlsDecoding = /^(boundary|charset|format|delsp)\b/i.test(name);
    if (controlsDecoding && (name.includes("*") || /[^\t -~]|\\|=\?/.test(source))) return false;
  }
  return /^[ \t]*([\w.+/-]+[ \t;]*(\([\w .-]*\))?)?$/.test(field.replace(PARAMETER, ""));
}

/** A field's value without parameters and comments, in lower case. */
export const token = (value = ""): string => /^[\s"']*([^\s;("']*)/.exec(value)?.[1]?.toLowerCase() ?? "";

/** The first occurrence counts, as on the recipient's page. */
export function parameter(field: string, name: string): string | undefined {
  const all = new Map<string, string>();
  for (const [, key = "", quoted, bare = ""] of [...field.matchAll(PARAMETER)].reverse())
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
