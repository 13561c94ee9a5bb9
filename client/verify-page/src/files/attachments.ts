// The texts and attachments of a verified mail (RFC 2045, 2046). Every part is shown, listed or named as omitted.
//
// The sender chooses these bytes, and may want a court to read something else than the recipient did. So the
// letter is the one that the recipient's page shows, and syntax that mail programs resolve differently is reported.
// Tests: test/letter.test.ts.

import { ascii, type Bytes, digest, hex, MIB, utf8 } from "../bytes.ts";
import { Invalid } from "../errors.ts";
import { type Attachment, HEADER_FIELDS, type Letter, type Omission, type Section } from "../report.ts";
import { preferredPart } from "./alternatives.ts";
import { decodeText, shortenGaps, unflow } from "./body.ts";
import { type Entity, MAX_FIELD, MAX_LINE, parameter, token } from "./header.ts";
import { HtmlFilter } from "./html/filter.ts";
import { columnLines } from "./html/text.ts";
import { decodeTransfer, field, isUuencode, type Part, parseParts } from "./parts.ts";
import { extractPictures, PictureResolver, pictureType } from "./pictures.ts";
import { decodeWords, hasIrregularWord, subjectOf } from "./subject.ts";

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
/** With more pictures from `data:` URLs, the recipient's page lists no further one. */
const MAX_PICTURES = 2000;
/** A byte order mark, after which not all programs find a header, and the separator line of an mbox file. */
const FILE_PREFIX = /^(\xef\xbb\xbf)?(?:From (?:[^\n@]*@.*|.*:..:.. [12]... *)\r?\n)?/;
const TNEF_SIGNATURE = "789f3e22";
const ENCODED_BLOCK = /^(begin [0-7]{3,6} |-----BEGIN PGP MESSAGE-----)/m;
/** Decoders differ on any character but printable ASCII and line ends, and on very long lines. */
const IRREGULAR_UUENCODE = new RegExp(`[^ -~\\r\\n]|\\r(?!\\n)|^.{${MAX_LINE + 1}}`, "m");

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
  /** It is within an alternative other than the preferred one. */
  isOtherAlternative: boolean;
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
  private readonly pictures = new PictureResolver();
  private readonly html = new HtmlFilter((url) => this.pictures.resolve(url));
  private readonly letter: Letter = {
    header: [],
    sections: [],
    links: this.html.links,
    attachments: [],
    pictures: [],
    alternatives: [],
    isAmbiguous: false,
  };
  /** HTML is filtered last, since it can refer to the pictures that follow it. */
  private readonly htmlSources = new Map<Section, string>();
  private parts = 0;
  private sourceBytes = 0;
  private characters = 0;
  /** The recipient's page also counts the texts that are blank, or only named here. */
  private recipientBytes = 0;

  read(mail: Bytes): Letter {
    const [prefix = "", bom] = FILE_PREFIX.exec(ascii(mail.subarray(0, 1000))) ?? [];
    const root = parseParts(mail.subarray(prefix.length));
    this.letter.isAmbiguous = bom !== undefined;
    for (const field of HEADER_FIELDS) {
      for (const [index, value] of (root.entity.fields.get(field) ?? []).entries()) {
        const text = decodeWords(value.trim());
        this.letter.header.push([field, text]);
        this.letter.isAmbiguous ||= index > 0 || utf8(value).length > MAX_FIELD || hasIrregularWord(value);
      }
    }
    this.visit(root, { boundaries: [], parentType: "", index: 0, isOtherAlternative: false });
    for (const [section, source] of this.htmlSources) {
      const markup = this.html.letter(source);
      section.content = markup === undefined ? "tooLong" : { markup };
    }
    return this.letter;
  }

  private visit({ entity, mediaType, children, boundary, preamble, epilogue }: Part, position: Position): void {
    this.letter.isAmbiguous ||= entity.isAmbiguous || ++this.parts > RECIPIENT_PAGE_PARTS;
    // No file of an alternative has its header, so the stray text is shown for each of them.
    this.addStrayText(entity.strayText, { ...position, isOtherAlternative: false });
    if (boundary === undefined) {
      this.addLeaf(entity, mediaType, position);
      return;
    }
    const boundaries = [...position.boundaries, boundary];
    this.letter.isAmbiguous ||= children.length === 0 || !epilogue;
    if (children.length === 0) {
      this.addLeaf(entity, "text/plain", position);
      return;
    }
    if (preamble && !isMimeNotice(preamble)) this.addStrayText(preamble, { ...position, boundaries });
    const preferred = mediaType === "multipart/alternative" ? preferredPart(children) : undefined;
    const { sections, attachments } = this.letter;
    const contents = children.map((child, index) => {
      const [sectionStart, attachmentStart] = [sections.length, attachments.length];
      const isOtherAlternative = position.isOtherAlternative || (preferred ?? child) !== child;
      this.visit(child, { boundaries, parentType: mediaType, index, isOtherAlternative });
      return { sections: sections.slice(sectionStart), attachments: attachments.slice(attachmentStart) };
    });
    if (mediaType === "multipart/related") {
      const rootId = parameter(field(entity, "content-type"), "start")?.replace(/^[<>]+|>$/g, "");
      const firstId = children[0] && contentId(children[0].entity);
      remarkOnRelatedTexts(contents, rootId === undefined || rootId === firstId);
    }
    if (epilogue) this.addStrayText(epilogue, position);
  }

  private addLeaf(entity: Entity, mediaType: string, position: Position): void {
    const { boundaries, parentType, index, isOtherAlternative } = position;
    const [type, disposition] = [field(entity, "content-type"), field(entity, "content-disposition")];
    const encoding = token(field(entity, "content-transfer-encoding"));
    const names = [parameter(disposition, "filename"), parameter(type, "name")];
    // As on the recipient's page, a blank name is none.
    const name = names.map((encoded) => decodeWords(encoded ?? "")).find((text) => /[^\s\p{Cc}]/u.test(text));
    const decoded = decodeTransfer(entity);
    const isInline = token(disposition) !== "attachment";
    const isText = isInline && /^text\/(plain|html)$/.test(mediaType);
    const section: Section = { mediaType, name, remarks: [], content: "encoding" };
    const source = ascii(entity.body);
    this.letter.isAmbiguous ||= hasBoundary(source, boundaries) || !isStrictlyEncoded(source, encoding);
    // The certificate's reader decodes what it can, so it lists other bytes.
    this.letter.isAmbiguous ||= (encoding === "base64" || isUuencode(encoding)) && decoded === undefined;
    this.letter.isAmbiguous ||= names.some((encoded) => hasIrregularWord(encoded ?? ""));

    // The same files as in the certificate's list, unless the mail is ambiguous.
    if (!isText || name !== undefined) {
      const content = decoded ?? entity.body;
      const subject = /^message\/(rfc822|global)$/.test(mediaType) ? subjectOf(content) : undefined;
      const sha256 = hex(digest(content));
      section.attachment = this.letter.attachments.push({ name, subject, mediaType, content, sha256 });
    }
    if (decoded && !/^text\/(plain|html)$/.test(mediaType)) {
      const id = contentId(entity);
      this.pictures.add(id && `cid:${id}`, decoded);
      this.pictures.add(decodeWords(field(entity, "content-location")).trim(), decoded);
    }
    if (isText && isOtherAlternative) {
      if (section.attachment === undefined) this.addAlternative(decoded ?? entity.body, mediaType);
      return;
    }
    if (isText) this.recipientBytes += (decoded ?? entity.body).length;
    if (decoded && isText) {
      if (name !== undefined) section.remarks.push("file");
      this.readText(decoded, type, section);
    } else if (decoded) {
      section.content = omissionOf(mediaType, name ?? "", decoded);
      const isOrdinaryFile = section.content === "other" || section.content === "picture";
      const mayBeDisplayed = isInline && (mediaType.startsWith("text/") || section.content === "picture");
      const isResource = section.content === "picture" && parentType === "multipart/related" && index > 0;
      if (isOrdinaryFile && (!mayBeDisplayed || isResource) && parentType !== "multipart/alternative") return;
    }
    this.letter.sections.push(section);
  }

  /** Text within a header, before the first part or after the last. */
  private addStrayText(bytes: Bytes, { boundaries, isOtherAlternative }: Position): void {
    if (!isOtherAlternative) this.recipientBytes += bytes.length;
    if (isBlank(bytes)) return;
    this.letter.isAmbiguous ||= hasBoundary(ascii(bytes), boundaries);
    if (isOtherAlternative) {
      this.addAlternative(bytes, "text/plain");
      return;
    }
    const section: Section = { mediaType: "text/plain", name: undefined, remarks: ["stray"], content: [] };
    this.readText(bytes, "text/plain", section);
    this.letter.sections.push(section);
  }

  private addAlternative(content: Bytes, mediaType: string): void {
    if (!isBlank(content)) this.letter.alternatives.push(unnamedFile(content, mediaType));
  }

  /** Sets the section's content, and adds to its remarks. A text is shown completely or not at all. */
  private readText(source: Bytes, type: string, section: Section): void {
    section.content = "tooLong";
    if (this.sourceBytes + source.length > MAX_SOURCE_BYTES) return;
    this.sourceBytes += source.length;
    const isHtml = token(type) === "text/html";
    const bytes = isHtml ? this.withoutDataUrls(source) : source;
    const option = (name: string): string => token(parameter(type, name));
    const { text, isGuess } = decodeText(bytes, option("charset"), isHtml);
    const controls = text.length - text.replace(/[^\P{Cc}\s]/gu, "").length;
    if (controls > 16 && controls > text.length / 16) {
      section.content = "binary";
      return;
    }
    if (this.characters + text.length > MAX_CHARACTERS) return;
    this.characters += text.length;
    const { remarks } = section;
    if (isHtml) remarks.push("html");
    if (this.recipientBytes > RECIPIENT_PAGE_BYTES) remarks.push("long");
    if (isGuess) remarks.push("charset");
    if (isHtml) {
      // The recipient's page drops NUL before parsing, which can end a comment. Browsers don't.
      this.letter.isAmbiguous ||= text.includes("\0");
      this.htmlSources.set(section, text.replaceAll("\0", ""));
      return;
    }
    const shownText = option("format") === "flowed" ? unflow(text, option("delsp") === "yes") : text;
    if (/[\u202a-\u202e\u2066-\u2069]/.test(shownText)) remarks.push("direction");
    // The recipient's page extracts uuencoded files before it decodes the charset and joins flowed lines.
    if (ENCODED_BLOCK.test(shownText) || ENCODED_BLOCK.test(ascii(bytes))) remarks.push("encodedBlock");
    if (columnLines(shownText) !== "") remarks.push("columns");
    section.content = shortenGaps(shownText);
  }

  private withoutDataUrls(source: Bytes): Bytes {
    const { html, pictures } = extractPictures(source, this.letter.pictures.length);
    for (const { url, mediaType, content } of pictures.slice(0, MAX_PICTURES - this.letter.pictures.length)) {
      this.pictures.add(url, content);
      this.letter.pictures.push(unnamedFile(content, mediaType));
    }
    return html;
  }
}

const isBlank = (bytes: Bytes): boolean => bytes.every((byte) => byte <= 0x20);

const unnamedFile = (content: Bytes, mediaType: string): Attachment => ({
  name: undefined,
  mediaType,
  content,
  sha256: hex(digest(content)),
});

const contentId = (entity: Entity): string =>
  decodeWords(field(entity, "content-id"))
    .trim()
    .replace(/^<([^<]*)>$/, (_, id: string) => id.trim());

function isMimeNotice(preamble: Bytes): boolean {
  if (preamble.length > MAX_MIME_NOTICE || preamble.some((byte) => byte > 0x7f)) return false;
  const words = ascii(preamble)
    .toLowerCase()
    .split(/[^a-z0-9]+/)
    .filter(Boolean);
  return words.includes("mime") && words.every((word) => MIME_NOTICE_WORDS.has(word));
}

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
  const isPicture = mediaType.startsWith("image/") || pictureType(content) !== undefined;
  return container?.[0] ?? (isPicture ? "picture" : "other");
}

/** Some parsers split at a boundary that does not have a line to itself. */
const hasBoundary = (content: string, boundaries: string[]): boolean =>
  boundaries.some((boundary) => content.includes(`--${boundary.slice(0, MAX_BOUNDARY)}`));

/** Decoders differ on invalid escapes and mixed line ends, and some drop the last bytes of base64 without padding. */
function isStrictlyEncoded(source: string, encoding: string): boolean {
  if (encoding === "quoted-printable") {
    const hasMixedLineEnds = source.includes("\r") && /(?:^|[^\r])\n/.test(source);
    // The certificate's reader decodes a longer line in chunks, and up to 0.8.0 could cut it within an escape.
    const hasLongLine = /(?:^|\n)[^\n]{49152}/.test(source);
    return !hasMixedLineEnds && !hasLongLine && !/=(?![0-9a-f]{2}|\r?\n|$)/i.test(source);
  }
  if (isUuencode(encoding)) return !IRREGULAR_UUENCODE.test(source);
  return encoding !== "base64" || source.replace(/\s+/g, "").length % 4 === 0;
}
