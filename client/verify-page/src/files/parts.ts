// The tree of a mail's parts, and their transfer encodings (RFC 2045, 2046).

import { ascii, type Bytes, fromBase64 } from "../bytes.ts";
import { ensure } from "../errors.ts";
import { type Entity, MAX_LINE, parameter, parseEntity, token, withoutComments } from "./header.ts";
import { fromQuotedPrintable } from "./mail.ts";

const [MAX_PARTS, MAX_DEPTH] = [10_000, 16];

export interface Part {
  entity: Entity;
  mediaType: string;
  /** The rest is of a multipart. */
  children: Part[];
  boundary?: string;
  preamble?: Bytes;
  /** Absent without a closing delimiter. */
  epilogue?: Bytes;
}

/** Throws `Invalid` past a limit. */
export function parseParts(mail: Bytes): Part {
  let partCount = 0;
  const parse = (bytes: Bytes, parentType: string, depth: number): Part => {
    ensure(++partCount <= MAX_PARTS && depth <= MAX_DEPTH, "too many parts");
    const entity = parseEntity(bytes, depth === 0);
    const type = field(entity, "content-type");
    const defaultType = parentType === "multipart/digest" ? "message/rfc822" : "text/plain";
    const mediaType = token(type).includes("/") ? token(type) : defaultType;
    if (!mediaType.startsWith("multipart/")) return { entity, mediaType, children: [] };
    // Some senders don't quote a boundary that has parentheses, so it counts with and without comments.
    const stripped = withoutComments(type);
    entity.isAmbiguous ||= stripped !== type;
    const spellings = [stripped, type].map((value) => parameter(value, "boundary")?.trimEnd() ?? "");
    const { preamble, parts, epilogue } = splitMultipart(entity.body, spellings);
    const children = parts.map((part) => parse(part, mediaType, depth + 1));
    return { entity, mediaType, children, boundary: spellings[0] ?? "", preamble, epilogue };
  };
  return parse(mail, "", 0);
}

/** The first occurrence counts, as on the recipient's page. */
export const field = ({ fields }: Entity, name: string): string => fields.get(name)?.[0] ?? "";

/** The line end before a delimiter belongs to the delimiter. Without a closing delimiter there is no epilogue. */
function splitMultipart(body: Bytes, spellings: string[]): { preamble: Bytes; parts: Bytes[]; epilogue?: Bytes } {
  const usable = [...new Set(spellings)].filter((boundary) => boundary !== "" && boundary.length <= MAX_LINE);
  if (usable.length === 0) return { preamble: body, parts: [] };
  const literals = usable.map((boundary) => boundary.replace(/\W/g, "\\$&")).join("|");
  const delimiter = new RegExp(`(?:^|\\r?\\n)--(${literals})(--)?(?=([ \\t\\f\\r]{0,${MAX_LINE}}(?:\\n|$)))`, "g");
  const chunks: Bytes[] = [];
  let start = 0;
  let epilogue: Bytes | undefined;
  let firstSpelling: string | undefined;
  for (const { 0: line, 1: spelling, 2: isLast, 3: lineEnd = "", index } of ascii(body).matchAll(delimiter)) {
    // The first delimiter decides the spelling. The other one may be an ordinary line of a part.
    firstSpelling ??= spelling;
    if (spelling !== firstSpelling) continue;
    ensure(chunks.push(body.subarray(start, index)) <= MAX_PARTS, "too many parts");
    start = index + line.length + lineEnd.length;
    if (isLast) {
      epilogue = body.subarray(start);
      break;
    }
  }
  if (!epilogue) chunks.push(body.subarray(start));
  const [preamble = body, ...parts] = chunks;
  return { preamble, parts, epilogue };
}

/** Absent if the encoding is unknown, or the content malformed. */
export function decodeTransfer(entity: Entity): Bytes | undefined {
  const [{ body }, encoding] = [entity, token(field(entity, "content-transfer-encoding"))];
  if (encoding === "quoted-printable") return fromQuotedPrintable(trimLineEnds(body), body.includes(0x0d));
  if (encoding === "base64") return fromBase64(ascii(body));
  if (isUuencode(encoding)) return fromUuencode(body);
  return /^([78]-?bit|binary|)$/.test(encoding) ? body : undefined;
}

export const isUuencode = (encoding: string): boolean => /^(x-)?uue(ncode)?$/.test(encoding);

/** Absent if the lines claim far more bytes than they have. `begin` and `end` start with no valid length. */
function fromUuencode(body: Bytes): Bytes | undefined {
  const decoded = new Uint8Array(2 * body.length + 1024);
  let length = 0;
  for (const [line] of ascii(body).matchAll(/[^\n]+/g)) {
    const count = line.charCodeAt(0) - 0x20;
    if (count > 63) continue;
    if (length + count > decoded.length) return undefined;
    // Trailing spaces, which stand for zeros, may have been stripped.
    const digit = (at: number): number => (line.charCodeAt(at) > 0x20 ? (line.charCodeAt(at) - 0x20) & 63 : 0);
    for (let index = 0; index < count; index++) {
      const [at, shift] = [1 + index + Math.floor(index / 3), (index % 3) * 2];
      decoded[length++] = (digit(at) << (2 + shift)) | (digit(at + 1) >> (4 - shift));
    }
  }
  return decoded.subarray(0, length);
}

/** White space at the end of a quoted-printable line is not content (RFC 2045 §6.7). Also drops each CR. */
function trimLineEnds(body: Bytes): Bytes {
  const trimmed = new Uint8Array(body.length);
  let [length, contentEnd] = [0, 0];
  for (const byte of body) {
    if (byte === 0x0d) continue;
    if (byte === 0x0a) length = contentEnd;
    trimmed[length++] = byte;
    if (byte !== 0x20 && byte !== 0x09 && byte !== 0x0c) contentEnd = length;
  }
  // A final "=" is a soft line break, whose line end belongs to the delimiter.
  return trimmed.subarray(0, trimmed[contentEnd - 1] === 0x3d ? contentEnd - 1 : length);
}
