// The texts and attachments of a verified mail (RFC 2045, 2046). Every part is shown, listed or named as omitted.
//
// The sender chooses these bytes, and may want a court to read something else than the recipient did. So all
// alternatives are shown, and syntax that mail programs resolve differently is reported. Tests: test/letter.test.ts.

import { ascii, type Bytes, digest, fromBase64, hex, MIB } from "../bytes.ts";
import { ensure, Invalid } from "../errors.ts";
import { HEADER_FIELDS, type Letter, type Omission, type Remark, type Section, type Version } from "../report.ts";
import { decodeText, shortenGaps, unflow } from "./body.ts";
import { type Entity, parameter, parseEntity, token } from "./header.ts";
import { HtmlReader } from "./html.ts";
import { fromQuotedPrintable } from "./mail.ts";
import { decodeWords } from "./subject.ts";

const [MAX_PARTS, MAX_DEPTH] = [10_000, 16];
/** For all texts of a mail together. HTML source is far longer than its text if it embeds pictures. */
const [MAX_SOURCE_BYTES, MAX_CHARACTERS] = [8 * MIB, 1_000_000];
/** The recipient's page shows at least this much, and may truncate the rest. */
const RECIPIENT_PAGE_BYTES = 256 * 1024;
/** The usual line before the first part, for programs without MIME. */
const MIME_NOTICE = /^\s*This is an? [a-z /-]{0,40}MIME[a-z -]{0,24}\.?\s*$/i;
const TNEF_SIGNATURE = "789f3e22";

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
  depth: number;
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
  private readonly letter: Letter = { header: [], sections: [], attachments: [], isAmbiguous: false };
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
      for (const value of root.fields.get(field) ?? []) this.letter.header.push([field, decodeWords(value.trim())]);
    }
    this.visit(root, { depth: 0, parentType: "", index: 0, versions: [] });
    return this.letter;
  }

  private visit(entity: Entity, position: Position): void {
    ensure(++this.parts <= MAX_PARTS && position.depth <= MAX_DEPTH, "too many parts");
    this.letter.isAmbiguous ||= entity.isAmbiguous;
    const type = field(entity, "content-type");
    const defaultType = position.parentType === "multipart/digest" ? "message/rfc822" : "text/plain";
    const mediaType = token(type).includes("/") ? token(type) : defaultType;
    if (!mediaType.startsWith("multipart/")) {
      this.addLeaf(entity, mediaType, position);
      return;
    }
    const { preamble, parts, epilogue } = splitMultipart(entity.body, parameter(type, "boundary") ?? "");
    this.letter.isAmbiguous ||= parts.length === 0 || !epilogue;
    if (parts.length === 0) {
      this.addLeaf(entity, "text/plain", position);
      return;
    }
    if (!MIME_NOTICE.test(ascii(preamble))) this.addStrayText(preamble, position);
    const hasVersions = /^multipart\/(alternative|multilingual)$/.test(mediaType) && parts.length > 1;
    const children = parts.map(parseEntity);
    const sectionsByPart = children.map((child, index) => {
      const start = this.letter.sections.length;
      const versions = [...position.versions, ...(hasVersions ? [{ number: index + 1, of: parts.length }] : [])];
      this.visit(child, { depth: position.depth + 1, parentType: mediaType, index, versions });
      return this.letter.sections.slice(start);
    });
    if (mediaType === "multipart/related") {
      const rootId = parameter(type, "start")?.replace(/[<>]/g, "");
      const firstId = children[0] && field(children[0], "content-id").trim().replace(/^<|>$/g, "");
      remarkOnRelatedTexts(sectionsByPart, rootId === undefined || rootId === firstId);
    }
    if (epilogue) this.addStrayText(epilogue, position);
  }

  private addLeaf(entity: Entity, mediaType: string, { parentType, index, versions }: Position): void {
    const [type, disposition] = [field(entity, "content-type"), field(entity, "content-disposition")];
    const encoding = token(field(entity, "content-transfer-encoding"));
    const encodedName = parameter(disposition, "filename") ?? parameter(type, "name");
    const name = encodedName && decodeWords(encodedName);
    const decoded = decodeTransfer(entity.body, encoding);
    const isInline = token(disposition) !== "attachment";
    const isText = isInline && /^text\/(plain|html)$/.test(mediaType);
    const section: Section = { mediaType, name, versions, remarks: [], content: "encoding" };

    // The same files as in the certificate's list.
    if (!isText || name !== undefined || (parentType === "multipart/related" && index > 0)) {
      const content = decoded ?? entity.body;
      section.attachment = this.letter.attachments.push({ name, mediaType, content, sha256: hex(digest(content)) });
    }
    if (decoded && isText) {
      this.letter.isAmbiguous ||= !isStrictlyEncoded(entity.body, encoding);
      if (name !== undefined) section.remarks.push("file");
      section.content = this.readText(decoded, type, section.remarks);
    } else if (decoded) {
      section.content = omissionOf(mediaType, name ?? "", decoded);
      const isOrdinaryFile = section.content === "other" || section.content === "picture";
      const mayBeDisplayed = isInline && /^(text|image)\//.test(mediaType);
      if (isOrdinaryFile && !mayBeDisplayed && versions.length === 0) return;
    }
    this.letter.sections.push(section);
  }

  /** Text before the first part or after the last. */
  private addStrayText(bytes: Bytes, { versions }: Position): void {
    if (bytes.every((byte) => byte <= 0x20)) return;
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
    const spans = isHtml
      ? this.html.read(text)
      : [{ text: option("format") === "flowed" ? unflow(text, option("delsp") === "yes") : text }];
    const shownText = spans?.map((span) => span.text).join("") ?? "";
    if (!spans || this.characters + shownText.length > MAX_CHARACTERS) return "tooLong";
    this.characters += shownText.length;
    if (isHtml) remarks.push("html");
    if (this.sourceBytes > RECIPIENT_PAGE_BYTES) remarks.push("long");
    if (isGuess) remarks.push("charset");
    if (/[\u202a-\u202e\u2066-\u2069]/.test(shownText)) remarks.push("direction");
    if (/^(begin [0-7]{3,6} |-----BEGIN PGP MESSAGE-----)/m.test(shownText)) remarks.push("encodedBlock");
    return spans.flatMap(shortenGaps);
  }
}

/** The first occurrence counts, as on the recipient's page. */
const field = ({ fields }: Entity, name: string): string => fields.get(name)?.[0] ?? "";

/** Mail programs show one part of a multipart/related, and agree on it only if it is first and the only text. */
function remarkOnRelatedTexts(sectionsByPart: Section[][], isRootFirst: boolean): void {
  const isText = ({ mediaType }: Section): boolean => mediaType.startsWith("text/");
  if (isRootFirst && !sectionsByPart.slice(1).flat().some(isText)) return;
  for (const { remarks } of sectionsByPart.flat().filter(isText)) {
    if (!remarks.includes("file")) remarks.push("file");
  }
}

function omissionOf(mediaType: string, name: string, content: Bytes): Omission {
  if (hex(content.subarray(0, 4)) === TNEF_SIGNATURE) return "tnef";
  const container = CONTAINERS.find(([, types, names]) => types.test(mediaType) || names.test(name));
  return container?.[0] ?? (mediaType.startsWith("image/") ? "picture" : "other");
}

/** The line end before a delimiter belongs to the delimiter. Without a closing delimiter there is no epilogue. */
function splitMultipart(body: Bytes, boundary: string): { preamble: Bytes; parts: Bytes[]; epilogue?: Bytes } {
  const literal = boundary.trimEnd().replace(/\W/g, "\\$&");
  if (literal === "" || boundary.length > 998) return { preamble: body, parts: [] };
  const delimiter = new RegExp(`(?:^|\\r?\\n)--${literal}(--)?(?=([ \\t\\f\\r]*(?:\\n|$)))`, "g");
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

/** Absent if the encoding is unknown, or malformed base64. */
function decodeTransfer(body: Bytes, encoding: string): Bytes | undefined {
  if (encoding === "quoted-printable") return fromQuotedPrintable(body, body.includes(0x0d));
  if (encoding === "base64") return fromBase64(ascii(body));
  return /^([78]-?bit|binary|)$/.test(encoding) ? body : undefined;
}

/** Decoders differ on invalid escapes, and some drop the last bytes of base64 that lacks its padding. */
function isStrictlyEncoded(body: Bytes, encoding: string): boolean {
  if (encoding === "quoted-printable") return !/=(?![0-9a-f]{2}|\r?\n|$)/i.test(ascii(body));
  return encoding !== "base64" || ascii(body).replace(/\s+/g, "").length % 4 === 0;
}
