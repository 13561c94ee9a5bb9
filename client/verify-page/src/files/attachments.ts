// The texts and attachments of a verified mail (RFC 2045, 2046). Every part is shown, listed or named as omitted.
//
// The sender chooses these bytes, and may want a court to read something else than the recipient did. So all
// alternatives are shown, and syntax that mail programs resolve differently is reported. Tests: test/letter.test.ts.

import { ascii, type Bytes, digest, fromBase64, fromHex, hex, MIB, utf8 } from "../bytes.ts";
import { ensure, Invalid } from "../errors.ts";
import { HEADER_FIELDS, type Letter, type Omission, type Remark, type Section, type Version } from "../report.ts";
import { decodeText, shortenGaps, unflow } from "./body.ts";
import { type Entity, MAX_FIELD, MAX_LINE, parameter, parseEntity, token } from "./header.ts";
import { HtmlReader } from "./html.ts";
import { fromQuotedPrintable } from "./mail.ts";
import { decodeWords, subjectOf } from "./subject.ts";

const [MAX_PARTS, MAX_DEPTH] = [10_000, 16];
/** For all texts of a mail together. HTML source is far longer than its text if it embeds pictures. */
const [MAX_SOURCE_BYTES, MAX_CHARACTERS] = [8 * MIB, 1_000_000];
/** The recipient's page shows at least this much, and may truncate the rest. */
const RECIPIENT_PAGE_BYTES = 256 * 1024;
/** The recipient's page does not display a mail with more. */
const RECIPIENT_PAGE_PARTS = 1000;
/** RFC 2046 §5.1.1. The search for a longer boundary within lines would be slow. */
const MAX_BOUNDARY = 70;
/** The words of the usual notices before the first part, for programs without MIME. As on the recipient's page. */
const MIME_NOTICE_WORDS = new Set(
  `2440 3156 4880 a all an and be cryptographically does encapsulated encoded encrypted format formatted in is legible
  mail may message mime multi multipart not of openpgp or part reader rfc s signed since some this understand
  your dies eine im ist mehrteilige nachricht au ceci est un`.split(/\s+/),
);
const MAX_MIME_NOTICE = 256;
/** The recipient's page shows no more pictures from the `data:` URLs of a text. */
const MAX_PICTURES = 200;
const DATA_URL = /data:([^,;]{0,128})[^,]{0,128};base64,([\w\s+/%]*)/gi;
const TNEF_SIGNATURE = "789f3e22";
/** PNG, JPEG, GIF, WebP, AVIF and BMP, which the recipient's page displays whatever their declared type. */
const PICTURE_SIGNATURE = /^(89504e47|ffd8ff|47494638|52494646.{8}57454250|.{8}6674797061766966|424d.{8}0{8})/;
const ENCODED_BLOCK = /^(begin [0-7]{3,6} |-----BEGIN PGP MESSAGE-----)/m;

/** Formats that can contain the letter itself, by media type and by file name. */
const CONTAINERS: [Omission, RegExp, RegExp][] = [
  ["tnef", /ms-tnef$/, /^winmail\.dat$/i],
  ["rtf", /\/(x-)?rtf$/, /\.rtf$/i],
  ["smime", /pkcs7-mime$/, /\.p7m$/i],
  ["encrypted", /pgp-encrypted$|rpmsg/, /\.(pgp|gpg|rpmsg)$/i],
  ["calendar", /^text\/calendar$|^application\/ics$/, /\.ics$/i],
  ["message", /^message\//, /\.eml$/i],
];

interface Position {
  /** Of the enclosing multiparts. */
  boundaries: string[];
  parentType: string;
  /** Among the parent's parts. */
  index: number;
  versions: Version[];
}

/** Absent if the mail's structure is past a limit: an incomplete list would look complete. */
export function letterOf(mail: Bytes): Letter | undefined {
  try {
    return new LetterReader().read(mail);
  } catch (error) {
    if (error instanceof Invalid) return undefined;
    throw error;
  }
}

class LetterReader {
  private readonly letter: Letter = { header: [], sections: [], attachments: [], pictures: [], isAmbiguous: false };
  private readonly html = new HtmlReader();
  private parts = 0;
  private sourceBytes = 0;
  private characters = 0;

  read(mail: Bytes): Letter {
    // A byte order mark, after which not all programs find a header, or the separator line of an mbox file.
    const [prefix = "", bom] = /^(\xef\xbb\xbf)|^From [^\n@]*@.*\r?\n/.exec(ascii(mail.subarray(0, 1000))) ?? [];
    const root = parseEntity(mail.subarray(prefix.length));
    this.letter.isAmbiguous = bom !== undefined;
    for (const field of HEADER_FIELDS) {
      for (const [index, value] of (root.fields.get(field) ?? []).entries()) {
        const text = decodeWords(value.trim());
        this.letter.header.push([field, text]);
        this.letter.isAmbiguous ||= index > 0 || utf8(value).length > MAX_FIELD || /=\?[^?]*\?[bq]\?/i.test(text);
      }
    }
    this.visit(root, { boundaries: [], parentType: "", index: 0, versions: [] });
    return this.letter;
  }

  private visit(entity: Entity, position: Position): void {
    ensure(++this.parts <= MAX_PARTS && position.boundaries.length <= MAX_DEPTH, "too many parts");
    this.letter.isAmbiguous ||= entity.isAmbiguous || this.parts > RECIPIENT_PAGE_PARTS;
    const type = field(entity, "content-type");
    const defaultType = position.parentType === "multipart/digest" ? "message/rfc822" : "text/plain";
    const mediaType = token(type).includes("/") ? token(type) : defaultType;
    if (!mediaType.startsWith("multipart/")) {
      this.addLeaf(entity, mediaType, position);
      return;
    }
    const boundary = parameter(type, "boundary")?.trimEnd() ?? "";
    const boundaries = [...position.boundaries, boundary];
    const { preamble, parts, epilogue } = splitMultipart(entity.body, boundary);
    this.letter.isAmbiguous ||= parts.length === 0 || !epilogue;
    if (parts.length === 0) {
      this.addLeaf(entity, "text/plain", position);
      return;
    }
    if (!isMimeNotice(preamble)) this.addStrayText(preamble, { ...position, boundaries });
    const hasVersions = /^multipart\/(alternative|multilingual)$/.test(mediaType) && parts.length > 1;
    const children = parts.map(parseEntity);
    const { sections, attachments } = this.letter;
    const contents = children.map((child, index) => {
      const [sectionStart, attachmentStart] = [sections.length, attachments.length];
      const versions = [...position.versions, ...(hasVersions ? [{ number: index + 1, of: parts.length }] : [])];
      this.visit(child, { boundaries, parentType: mediaType, index, versions });
      return { sections: sections.slice(sectionStart), attachments: attachments.slice(attachmentStart) };
    });
    if (mediaType === "multipart/related") {
      const rootId = parameter(type, "start")?.replace(/^[<>]+|>$/g, "");
      const firstId =
        children[0] &&
        field(children[0], "content-id")
          .trim()
          .replace(/^<([^<>]*)>$/, "$1");
      remarkOnRelatedTexts(contents, rootId === undefined || rootId === firstId);
    }
    if (epilogue) this.addStrayText(epilogue, position);
  }

  private addLeaf(entity: Entity, mediaType: string, { boundaries, parentType, index, versions }: Position): void {
    const [type, disposition] = [field(entity, "content-type"), field(entity, "content-disposition")];
    const encoding = token(field(entity, "content-transfer-encoding"));
    const encodedName = parameter(disposition, "filename") ?? parameter(type, "name");
    const name = encodedName && decodeWords(encodedName);
    const decoded = decodeTransfer(entity.body, encoding);
    const isInline = token(disposition) !== "attachment";
    const isText = isInline && /^text\/(plain|html)$/.test(mediaType);
    const section: Section = { mediaType, name, versions, remarks: [], content: "encoding" };
    const source = ascii(entity.body);
    this.letter.isAmbiguous ||= hasBoundary(source, boundaries) || !isStrictlyEncoded(source, encoding);

    // The same files as in the certificate's list, unless the mail is ambiguous.
    if (!isText || name !== undefined || (parentType === "multipart/related" && index > 0)) {
      const content = decoded ?? entity.body;
      const subject = /^message\/(rfc822|global)$/.test(mediaType) ? subjectOf(content) : undefined;
      const sha256 = hex(digest(content));
      section.attachment = this.letter.attachments.push({ name, subject, mediaType, content, sha256 });
    }
    if (decoded && isText) {
      if (name !== undefined) section.remarks.push("file");
      section.content = this.readText(decoded, type, section.remarks);
    } else if (decoded) {
      section.content = omissionOf(mediaType, name ?? "", decoded);
      const isOrdinaryFile = section.content === "other" || section.content === "picture";
      const mayBeDisplayed = isInline && (mediaType.startsWith("text/") || section.content === "picture");
      if (isOrdinaryFile && !mayBeDisplayed && versions.length === 0) return;
    }
    this.letter.sections.push(section);
  }

  /** Text before the first part or after the last. */
  private addStrayText(bytes: Bytes, { boundaries, versions }: Position): void {
    if (bytes.every((byte) => byte <= 0x20)) return;
    this.letter.isAmbiguous ||= hasBoundary(ascii(bytes), boundaries);
    const remarks: Remark[] = ["stray"];
    const content = this.readText(bytes, "text/plain", remarks);
    this.letter.sections.push({ mediaType: "text/plain", name: undefined, versions, remarks, content });
  }

  /** A text is shown completely or not at all. Appends to `remarks`. */
  private readText(bytes: Bytes, type: string, remarks: Remark[]): Section["content"] {
    if (this.sourceBytes + bytes.length > MAX_SOURCE_BYTES) return "tooLong";
    this.sourceBytes += bytes.length;
    const isHtml = token(type) === "text/html";
    const option = (name: string): string => token(parameter(type, name));
    const { text, isGuess } = decodeText(bytes, option("charset"), isHtml);
    const controls = text.length - text.replace(/[^\P{Cc}\s]/gu, "").length;
    if (controls > 16 && controls > text.length / 16) return "binary";
    // The recipient's page drops NUL before parsing, which can end a comment. Browsers don't.
    this.letter.isAmbiguous ||= isHtml && text.includes("\0");
    const html = isHtml ? this.html.read(text.replaceAll("\0", "")) : undefined;
    this.addPictures(html?.dataUrlSources ?? []);
    const spans = isHtml
      ? html?.spans
      : [{ text: option("format") === "flowed" ? unflow(text, option("delsp") === "yes") : text }];
    const shownText = spans?.map((span) => span.text).join("") ?? "";
    if (!spans || this.characters + shownText.length > MAX_CHARACTERS) return "tooLong";
    this.characters += shownText.length;
    if (isHtml) remarks.push("html");
    if (this.sourceBytes > RECIPIENT_PAGE_BYTES) remarks.push("long");
    if (isGuess) remarks.push("charset");
    if (/[\u202a-\u202e\u2066-\u2069]/.test(shownText)) remarks.push("direction");
    // The recipient's page extracts uuencoded files before it decodes the charset and joins flowed lines.
    if (ENCODED_BLOCK.test(shownText) || ENCODED_BLOCK.test(ascii(bytes))) remarks.push("encodedBlock");
    return spans.flatMap(shortenGaps);
  }

  private addPictures(sources: string[]): void {
    const { pictures } = this.letter;
    const maxCount = Math.min(pictures.length + MAX_PICTURES, MAX_PARTS);
    for (const source of sources) {
      for (const [, type = "", payload = ""] of source.matchAll(DATA_URL)) {
        if (pictures.length >= maxCount) return;
        const unescaped = payload.replace(/%([0-9a-f]{2})/gi, (_, code: string) => ascii(fromHex(code)));
        const digits = unescaped.replace(/[^A-Za-z0-9+/]/g, "");
        const content = fromBase64(digits.length % 4 === 1 ? digits.slice(0, -1) : digits) ?? new Uint8Array();
        pictures.push({ name: undefined, mediaType: token(type), content, sha256: hex(digest(content)) });
      }
    }
  }
}

function isMimeNotice(preamble: Bytes): boolean {
  if (preamble.length > MAX_MIME_NOTICE || preamble.some((byte) => byte > 0x7f)) return false;
  const words = ascii(preamble)
    .toLowerCase()
    .split(/[^a-z0-9]+/)
    .filter(Boolean);
  return words.includes("mime") && words.every((word) => MIME_NOTICE_WORDS.has(word));
}

/** The first occurrence counts, as on the recipient's page. */
const field = ({ fields }: Entity, name: string): string => fields.get(name)?.[0] ?? "";

/** Mail programs show one part of a multipart/related, and agree on it only if it is first and the only text. */
function remarkOnRelatedTexts(parts: Pick<Letter, "sections" | "attachments">[], isRootFirst: boolean): void {
  const isText = ({ mediaType }: { mediaType: string }): boolean => mediaType.startsWith("text/");
  const resources = parts.slice(1).flatMap(({ sections, attachments }) => [...sections, ...attachments]);
  if (isRootFirst && !resources.some(isText)) return;
  for (const { remarks } of parts.flatMap(({ sections }) => sections).filter(isText)) {
    if (!remarks.includes("file")) remarks.push("file");
  }
}

function omissionOf(mediaType: string, name: string, content: Bytes): Omission {
  if (hex(content.subarray(0, 4)) === TNEF_SIGNATURE) return "tnef";
  const container = CONTAINERS.find(([, types, names]) => types.test(mediaType) || names.test(name));
  const isPicture = mediaType.startsWith("image/") || PICTURE_SIGNATURE.test(hex(content.subarray(0, 12)));
  return container?.[0] ?? (isPicture ? "picture" : "other");
}

/** The line end before a delimiter belongs to the delimiter. Without a closing delimiter there is no epilogue. */
function splitMultipart(body: Bytes, boundary: string): { preamble: Bytes; parts: Bytes[]; epilogue?: Bytes } {
  const literal = boundary.replace(/\W/g, "\\$&");
  if (literal === "" || boundary.length > MAX_LINE) return { preamble: body, parts: [] };
  const delimiter = new RegExp(`(?:^|\\r?\\n)--${literal}(--)?(?=([ \\t\\f\\r]{0,${MAX_LINE}}(?:\\n|$)))`, "g");
  const chunks: Bytes[] = [];
  let start = 0;
  let epilogue: Bytes | undefined;
  for (const { 0: line, 1: isLast, 2: lineEnd = "", index } of ascii(body).matchAll(delimiter)) {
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

/** Some parsers, including the certificate's, split at a boundary that does not have a line to itself. */
const hasBoundary = (content: string, boundaries: string[]): boolean =>
  boundaries.some((boundary) => content.includes(`--${boundary.slice(0, MAX_BOUNDARY)}`));

/** Absent if the encoding is unknown, or malformed base64. */
function decodeTransfer(body: Bytes, encoding: string): Bytes | undefined {
  if (encoding === "quoted-printable") return fromQuotedPrintable(trimLineEnds(body), body.includes(0x0d));
  if (encoding === "base64") return fromBase64(ascii(body));
  return /^([78]-?bit|binary|)$/.test(encoding) ? body : undefined;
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
  return trimmed.subarray(0, length);
}

/** Decoders differ on invalid escapes, and some drop the last bytes of base64 that lacks its padding. */
function isStrictlyEncoded(source: string, encoding: string): boolean {
  if (encoding === "quoted-printable") return !/=(?![0-9a-f]{2}|\r?\n|$)/i.test(source);
  return encoding !== "base64" || source.replace(/\s+/g, "").length % 4 === 0;
}
