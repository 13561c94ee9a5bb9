// The verified letter. The sender's words stand only in frames, and never as markup.

import type { Attachment, Letter, Section, Span } from "../report.ts";
import { breakLongLines, type Child, code, element, foreign, lines, quoted, type Row, sequence, table } from "./dom.ts";
import { download } from "./download.ts";
import type { Delivery, FileTexts, Texts } from "./texts.ts";

/** For files without a name. */
const EXTENSIONS = new Map([
  ["application/pdf", "pdf"],
  ["image/avif", "avif"],
  ["image/bmp", "bmp"],
  ["image/gif", "gif"],
  ["image/jpeg", "jpg"],
  ["image/png", "png"],
  ["image/webp", "webp"],
  ["message/global", "eml"],
  ["message/rfc822", "eml"],
  ["text/calendar", "ics"],
  ["text/plain", "txt"],
  ["text/rtf", "rtf"],
]);
/** How much of a subject goes into a file name. */
const MAX_STEM = 100;

export function letterSection(letter: Letter | undefined, delivery: Delivery, texts: Texts): HTMLElement {
  const words = texts.letter;
  const status = delivery === "delivered" ? undefined : words[delivery];
  return element(
    "div",
    { className: "letter" },
    element("h3", {}, words.heading),
    status && warning(element("strong", {}, `${status}. `), words.signedOnly),
    ...(letter ? contents(letter, status, texts) : [warning(words.unreadable)]),
  );
}

function contents(letter: Letter, status: Child, texts: Texts): Child[] {
  const { header, sections, attachments, pictures, isAmbiguous } = letter;
  const { letter: words, labels } = texts;
  const headerLines = header.map(([field, value]) => element("div", {}, `${labels[field]}: `, foreign(value)));
  const files = [
    ...attachments.map((file, index) => fileRow(file, index + 1, texts.attachments, texts)),
    ...pictures.map((file, index) => fileRow(file, index + 1, texts.pictures, texts)),
  ];
  return [
    element("p", { className: "soft lead" }, sections.some(hasQuotation) ? words.framedWithQuotations : words.framed),
    isAmbiguous && warning(words.ambiguous),
    sections.some(({ versions }) => versions.length > 0) && warning(words.versions),
    sections.some(({ content }) => typeof content === "string") && warning(words.incomplete),
    header.length > 0 && frame([words.header], status, sequence(headerLines)),
    sequence(sections.map((section) => textOrOmission(section, status, texts))),
    sections.length === 0 && element("p", {}, words.noText),
    element("p", { className: "soft end" }, words.end),
    element("h3", {}, texts.attachments.heading),
    isAmbiguous && warning(texts.attachments.ambiguous),
    files.length === 0 ? element("p", {}, texts.attachments.none) : table(...files),
  ];
}

const hasQuotation = ({ content }: Section): boolean =>
  typeof content !== "string" && content.some(({ text }) => /^>| > $/m.test(text));

const warning = (...children: Child[]): HTMLElement => element("p", { className: "warning" }, ...children);

function textOrOmission(section: Section, status: Child, texts: Texts): HTMLElement {
  const { letter: words } = texts;
  const { content, mediaType, name, attachment } = section;
  const titles = section.versions.map(({ number, of }) => words.version(number, of));
  if (attachment) titles.push(`${texts.attachments.label} ${attachment}`);
  if (typeof content === "string") {
    return element(
      "p",
      { className: "omission" },
      element("strong", {}, `${[words.omitted, ...titles].join(" · ")}: `),
      quoted(name ? `${name} (${mediaType})` : mediaType),
      element("br", {}),
      texts.omissions[content],
    );
  }
  const isEmpty = content.every(({ text, mark }) => !mark && text.trim() === "");
  const text = isEmpty ? element("small", {}, words.noText) : sequence(content.map((span) => marked(span, texts)));
  const remarks = section.remarks.map((remark) => element("p", { className: "soft lead" }, texts.remarks[remark]));
  titles.push(mediaType === "text/html" ? "HTML" : words.plain);
  return element("div", {}, ...remarks, frame([words.text, ...titles], status, text));
}

/** A table, because browsers repeat its head on each printed page. */
function frame(titles: string[], status: Child, content: Node): HTMLElement {
  const head = element("th", {}, status && element("strong", {}, status, " · "), titles.join(" · "));
  const body = element("td", {}, breakLongLines(element("blockquote", { lang: "", translate: false }, content)));
  return element(
    "table",
    { className: "frame" },
    element("thead", {}, element("tr", {}, head)),
    element("tbody", {}, element("tr", {}, body)),
  );
}

function marked({ text, mark }: Span, { marks }: Texts): Node {
  if (!mark) return lines(text);
  if (mark === "sup" || mark === "sub") return element(mark, {}, lines(text));
  const label = element("small", {}, text ? `${marks[mark]}: ` : marks[mark]);
  return element("span", { className: "marked" }, label, lines(text));
}

function fileRow(file: Attachment, number: number, words: FileTexts, { bytes, labels, locale }: Texts): Row {
  const { name, subject, mediaType, content, sha256 } = file;
  const label = `${words.label} ${number}`;
  const fileName = name || `${subject?.slice(0, MAX_STEM) || label}.${EXTENSIONS.get(mediaType) ?? "bin"}`;
  const size = bytes(content.length.toLocaleString(locale));
  const title = name ? [quoted(name)] : subject ? [`${labels.subject}: `, quoted(subject)] : [words.unnamed];
  return [
    label,
    element("div", {}, ...title, ` (${size})`),
    code(`SHA-256 ${sha256}`),
    // A direction override in a name could disguise its extension.
    download(content, fileName.replace(/[\p{C}/\\]/gu, "_"), words.save(number), "save"),
  ];
}
