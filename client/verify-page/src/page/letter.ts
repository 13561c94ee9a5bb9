// The verified letter. The sender's words stand only in frames, and as markup only if the filter wrote it.

import { BlockCounter } from "../files/html/blocks.ts";
import { frameMarkup } from "../files/html/rules.ts";
import { columnLines } from "../files/html/text.ts";
import type { Attachment, FilteredHtml, Letter, Section, Span } from "../report.ts";
import { type Child, code, element, filteredLetter, foreign, lines, quoted, type Row, sequence, table } from "./dom.ts";
import { download } from "./download.ts";
import { checkLegibility } from "./legibility.ts";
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
  ["text/html", "html"],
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
    { className: "signed-mail" },
    element("h3", {}, words.heading),
    status && warning(element("strong", {}, `${status}. `), words.signedOnly),
    ...(letter ? contents(letter, status, texts) : [warning(words.unreadable)]),
  );
}

function contents(letter: Letter, status: Child, texts: Texts): Child[] {
  const { header, sections, links, attachments, pictures, alternatives, isAmbiguous } = letter;
  const { letter: words, labels } = texts;
  const headerLines = header.flatMap(([field, value]) =>
    new BlockCounter()
      .split(value)
      .map((piece, index) => element("div", {}, index === 0 && `${labels[field]}: `, foreign(piece))),
  );
  const files = [
    ...attachments.map((file, index) => fileRow(file, index + 1, texts.attachments, texts)),
    ...pictures.map((file, index) => fileRow(file, index + 1, texts.pictures, texts)),
    ...alternatives.map((file, index) => fileRow(file, index + 1, texts.alternatives, texts)),
  ];
  return [
    element("p", { className: "soft lead" }, words.framed),
    isAmbiguous && warning(words.ambiguous),
    alternatives.length > 0 && warning(words.versions),
    sections.some(({ content }) => typeof content === "string") && warning(words.incomplete),
    header.length > 0 && frame([words.header], status, plainText(sequence(headerLines))),
    sequence(sections.map((section) => textOrOmission(section, status, texts))),
    sections.length === 0 && element("p", {}, words.noText),
    element("p", { className: "soft end" }, words.end),
    links.length > 0 &&
      element("p", { className: "soft" }, words.links, ...links.flatMap((link) => [" ", quoted(link)])),
    element("h3", {}, texts.attachments.heading),
    isAmbiguous && warning(texts.attachments.ambiguous),
    files.length === 0 ? element("p", {}, texts.attachments.none) : table(...files),
  ];
}

/** Puts a warning before each letter whose words the recipient may not have seen. They must be in the document. */
export async function warnOfIllegibleLetters(parent: ParentNode, texts: Texts): Promise<void> {
  for (const letter of parent.querySelectorAll<HTMLElement>(".letter")) {
    if (!(await checkLegibility(letter))) letter.closest(".frame")?.before(warning(texts.letter.illegible));
  }
}

const warning = (...children: Child[]): HTMLElement => element("p", { className: "warning" }, ...children);

function textOrOmission(section: Section, status: Child, texts: Texts): HTMLElement {
  const { letter: words } = texts;
  const { content, mediaType, name, attachment } = section;
  const titles = attachment ? [`${texts.attachments.label} ${attachment}`] : [];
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
  const isEmpty = "markup" in content ? content.markup === "" : content.every(({ text }) => text.trim() === "");
  const text = isEmpty ? plainText(element("small", {}, words.noText)) : sendersText(content, texts);
  const remarks = section.remarks.map((remark) => element("p", { className: "soft lead" }, texts.remarks[remark]));
  titles.push(mediaType === "text/html" ? "HTML" : words.plain);
  return element("div", {}, ...remarks, frame([words.text, ...titles], status, text));
}

function sendersText(content: Span[] | FilteredHtml, texts: Texts): Node {
  if ("markup" in content) return filteredLetter(content);
  const block = new BlockCounter();
  const nodes = content.flatMap(({ mark, text }) => (mark ? marked(mark, text, texts) : divided(text, block)));
  const columns = columnLines(content.map(({ text }) => text).join(""));
  const letter = filteredLetter({ markup: frameMarkup(true, "", "") });
  letter.querySelector(".ruler")?.append(plainText(sequence(divided(columns, new BlockCounter()))));
  letter.querySelector(".sheet")?.append(plainText(sequence(nodes)));
  return letter;
}

/** An empty block divides the text around it. */
const divided = (text: string, block: BlockCounter): Node[] =>
  block
    .split(text)
    .flatMap((piece) => [element("div", {}), lines(piece)])
    .slice(1);

const plainText = (content: Node): HTMLElement => element("blockquote", { className: "plain" }, content);

/** A table, because browsers repeat its head on each printed page. */
function frame(titles: string[], status: Child, content: Node): HTMLElement {
  const head = element("th", {}, status && element("strong", {}, status, " · "), titles.join(" · "));
  const body = element("td", { lang: "", translate: false }, content);
  return element(
    "table",
    { className: "frame" },
    element("thead", {}, element("tr", {}, head)),
    element("tbody", {}, element("tr", {}, body)),
  );
}

const marked = (mark: NonNullable<Span["mark"]>, text: string, { letter }: Texts): Node =>
  element("span", { className: "marked" }, element("small", {}, `${letter[mark]}: `), text);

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
