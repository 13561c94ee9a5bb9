// Filters a mail's HTML into a letter: the sender's layout on one sheet, with words in the page's ink.
//
// The filter passes or drops layout, and computes neither cascade nor layout. The browser does that in a shadow root,
// which client/mime/letter/letter.css fits into the page. client/mime/src/mail_viewer/html writes the same bytes for
// the recipient, from the same table (test/letter-vectors.test.ts). The output has only allowed elements and
// attributes, with all text escaped, so nothing in it can run or load. The table explains the `x-` marks.

import { html } from "parse5";

import { Invalid } from "../../errors.ts";
import { BlockCounter } from "./blocks.ts";
import { isLongerThan, splitDeclaration } from "./declarations.ts";
import { mediaHolds } from "./media.ts";
import { Outline } from "./outline.ts";
import { attribute, BoundedParser, type Element, findElements, type ParentNode, textOf } from "./parser.ts";
import {
  BLANK_PICTURES,
  ELEMENTS,
  frameMarkup,
  LIMITS,
  PATTERNS,
  SHEET_STYLE,
  SYMBOL_FONTS,
  type SymbolFont,
} from "./rules.ts";
import { writtenTag } from "./selectors.ts";
import { splitCss, type Statement, StyleFilter } from "./styles.ts";
import { asciiLowercase, escapeHtml, textMarkup, toUnicode, trimAscii } from "./text.ts";

/** A longer base would be repeated in every link, and is ignored. */
const MAX_BASE_URL_LENGTH = 128;
/** How much is shown of the address in a `mailto:` or `tel:` link. */
const MAX_ADDRESS_LENGTH = 100;
const DIVIDER = "<x-br></x-br>";
/** How each letter's markup starts. The root's marks follow, once they are known. */
const ROOT_START = "<m-html";

/** Gives the `data:` URL of a picture that is to be drawn. */
type ResolvePicture = (url: string) => string | undefined;

/** Filters the HTML parts of one mail, which share its limits. */
export class HtmlFilter {
  /** The hosts and addresses that links lead to, and an ellipsis if there are more. */
  readonly links: string[] = [];
  readonly styles = new StyleFilter();
  readonly blocks = new BlockCounter(LIMITS.undividedCharacters);
  readonly resolvePicture: ResolvePicture;
  private readonly parser = new BoundedParser();

  constructor(resolvePicture: ResolvePicture) {
    this.resolvePicture = resolvePicture;
  }

  /** Empty if the part has neither text nor a picture, and absent if it is past a limit. */
  letter(source: string): string | undefined {
    try {
      // Parsers differ within these elements, and would disagree on what is text. Unknown elements they parse alike.
      return new Walker(this.parser.parse(source.replace(PATTERNS.ambiguousTag, "$1x-$2")), this).write();
    } catch (error) {
      if (error instanceof Invalid) return undefined;
      throw error;
    }
  }
}

class Walker {
  private readonly document: ParentNode;
  private readonly filter: HtmlFilter;
  private readonly baseUrl: URL | undefined;
  private readonly outline: Outline;
  private hasContent = false;
  /** Whether no word has followed the last block or `<br>`. */
  private isLineEmpty = true;
  private sheet = "";
  /** The same markup without the pictures' data. */
  private ruler = "";
  /** The text without tags, for a browser that lacks declarative shadow roots. */
  private fallback = "";

  constructor(document: ParentNode, filter: HtmlFilter) {
    this.document = document;
    this.filter = filter;
    const [base] = findElements(document, "base").flatMap((element) => attribute(element, "href") ?? []);
    this.baseUrl = base !== undefined && base.length <= MAX_BASE_URL_LENGTH ? parseUrl(base) : undefined;
    this.outline = new Outline(document);
  }

  write(): string {
    const { styles, blocks } = this.filter;
    styles.startPart(this.outline);
    blocks.length = 0;
    this.writeChildren(this.document, undefined);
    const css = findElements(this.document, "style")
      .filter((style) => style.namespaceURI === html.NS.HTML && mediaHolds(attribute(style, "media") ?? ""))
      .map((style) => styles.sheet(textOf(style), this.outline))
      .join("");
    const marks = `x-root${styles.needsSheet ? "" : " x-flowing"}${styles.isPositioned ? " x-positioned" : ""}`;
    // No end tag of the sender's can close the template, or an element around it.
    const host = (markup: string, fallback: string): string =>
      `<div><template shadowrootmode="open"><style>${SHEET_STYLE}</style><style>${css}</style>` +
      `${ROOT_START} ${marks}${markup.slice(ROOT_START.length)}</template>${fallback}</div>`;
    if (!this.hasContent) return "";
    return frameMarkup(!styles.needsSheet, host(this.ruler, ""), host(this.sheet, `<p>${this.fallback}</p>`));
  }

  private append(markup: string): void {
    this.sheet += markup;
    this.ruler += markup;
  }

  private writeChildren({ childNodes }: ParentNode, font: SymbolFont | undefined): void {
    for (const node of childNodes) {
      if ("value" in node) this.writeText(font ? toUnicode(node.value, font) : node.value);
      else if ("tagName" in node && !ELEMENTS.droppedWithContent.has(node.tagName)) this.writeElement(node, font);
    }
  }

  private writeText(text: string): void {
    this.hasContent ||= /[^\t\n\f\r \u00a0]/.test(text);
    // The white space between elements must not get a divider.
    if (trimAscii(text) === "") {
      this.append(text);
      return;
    }
    for (const [index, piece] of this.filter.blocks.split(text, LIMITS.blockAtNewline).entries()) {
      if (index > 0) this.writeDivider();
      this.append(textMarkup(piece));
      this.fallback += `${escapeHtml(piece)} `;
      this.isLineEmpty = false;
    }
  }

  private writeDivider(): void {
    this.append(DIVIDER);
    this.endLine();
  }

  private endLine(): void {
    if (!this.isLineEmpty) this.fallback += "</p><p>";
    this.isLineEmpty = true;
  }

  private writeElement(element: Element, inheritedFont: SymbolFont | undefined): void {
    const { blocks } = this.filter;
    if (element.tagName === "br" && !this.isLineEmpty && blocks.dividesAtBreak()) {
      this.writeDivider();
      return;
    }
    const statements = ownStyles(element);
    const outerLength = blocks.length;
    const isOwnBlock = blocks.enter(element.tagName);
    const tag = this.writeStartTag(element, statements, isOwnBlock);
    const text = tag === "img" ? undefined : replacementText(element);
    if (text === undefined) this.writeChildren(element, symbolFont(statements, inheritedFont));
    else this.writeText(text);
    if (tag === "br" || (ELEMENTS.blocks.has(element.tagName) && !["td", "th"].includes(tag))) this.endLine();
    if (!ELEMENTS.withoutEndTag.has(tag)) this.append(`</${tag}>`);
    // A divider within the element does not end the block around it.
    blocks.length = Math.max(outerLength, isOwnBlock ? 0 : blocks.length);
  }

  /** Returns the tag that the element has become. */
  private writeStartTag(element: Element, statements: Statement[], isOwnBlock: boolean): string {
    const { styles, resolvePicture } = this.filter;
    const trimmed = (name: string): string => trimAscii(attribute(element, name) ?? "");
    const picture = element.tagName === "img" ? resolvePicture(pictureUrl(element)) : undefined;
    const isDescribed = element.tagName === "img" && picture === undefined && trimmed("alt") !== "";
    const tag = element.namespaceURI !== html.NS.HTML ? "span" : isDescribed ? "m-img" : writtenTag(element.tagName);
    this.append(`<${tag}`);
    if (tag === "img") this.writePicture(element, picture);
    const href = attribute(element, "href");
    if (tag === "a" && href !== undefined) this.writeLink(trimAscii(href));
    for (const { name, value } of element.attrs) {
      if (!isLongerThan(value, LIMITS.attributeBytes) && PATTERNS.attribute.test(name))
        this.writeAttribute(name, value);
    }
    const shape = this.outline.shape(element);
    const isAligned = ["left", "right"].includes(asciiLowercase(trimmed("align")));
    styles.needsSheet ||= tag === "table" && isAligned && shape.mayBeColumn;
    let style = styles.attribute(statements, shape.mayBeColumn);
    const isWide = ["table", "td", "th", "img", "hr"].includes(tag) && PATTERNS.wideAttribute.test(trimmed("width"));
    if (isWide) style += `--fp-width:${trimmed("width").slice(0, 3)}px`;
    if (style) this.writeAttribute("style", style);
    const marks = {
      hidden: element.tagName === "dialog" && attribute(element, "open") === undefined,
      "x-block": isOwnBlock,
      "x-columns": tag === "table" && shape.hasColumns,
      "x-deep": shape.levels >= LIMITS.levelsInGrid,
      "x-wide": isWide,
    };
    for (const [mark, applies] of Object.entries(marks)) if (applies) this.append(` ${mark}`);
    // Parsers drop the first line break of a `<pre>`.
    this.append(tag === "pre" ? ">\n" : ">");
    return tag;
  }

  /** A missing picture keeps its room, which may be all that parts two figures. */
  private writePicture(element: Element, url: string | undefined): void {
    if (url === undefined) {
      this.append(` src="${BLANK_PICTURES.small}" x-missing`);
      return;
    }
    this.hasContent = true;
    this.sheet += ` src="${url}"`;
    this.ruler += ` src="${BLANK_PICTURES[attribute(element, "width") === undefined ? "large" : "small"]}"`;
    // A browser would draw `alt` in place of a damaged picture, and clip it.
    this.writeAttribute("aria-label", attribute(element, "alt") ?? "");
  }

  private writeLink(source: string): void {
    const url = parseUrl(source, this.baseUrl);
    // URL parsers differ in what they escape, so an absolute URL stays as it is.
    const href = url && [source, url.href].find((one) => PATTERNS.link.test(one));
    if (!url || !href) return;
    this.writeAttribute("href", href);
    this.append(' target="_blank" rel="noopener noreferrer"');
    const [target, { links }] = [url.hostname || url.pathname.slice(0, MAX_ADDRESS_LENGTH), this.filter];
    if (links.length <= LIMITS.links && !links.includes(target)) links.push(links.length < LIMITS.links ? target : "…");
  }

  private writeAttribute(name: string, value: string): void {
    this.append(` ${name}="${escapeHtml(value)}"`);
  }
}

function parseUrl(url: string, base?: URL): URL | undefined {
  try {
    return new URL(url, base);
  } catch {
    return undefined;
  }
}

const pictureUrl = (image: Element): string =>
  trimAscii(attribute(image, "src") ?? "") || (/[^\t\n\f\r ]+/.exec(attribute(image, "srcset") ?? "")?.[0] ?? "");

/** The attributes that stand for a background or a font, and then the `style` attribute. */
function ownStyles(element: Element): Statement[] {
  return Object.entries({ bgcolor: "background:", face: "font-family:", style: "" }).flatMap(([name, start]) => {
    const value = attribute(element, name);
    return value === undefined ? [] : splitCss(start + value);
  });
}

function symbolFont(statements: Statement[], inherited: SymbolFont | undefined): SymbolFont | undefined {
  const declarations = statements.flatMap(({ text }) => splitDeclaration(text) ?? []);
  const font = declarations.filter(({ property }) => property === "font" || property === "font-family").pop();
  if (!font) return inherited;
  return SYMBOL_FONTS.get(trimAscii(asciiLowercase(font.value).split(",")[0]?.replace(/["']/g, "") ?? ""));
}

/** The text that stands for a form control, or for a picture that is not drawn. */
function replacementText(element: Element): string | undefined {
  if (element.tagName === "img") return `[${trimAscii(attribute(element, "alt") ?? "")}]`;
  if (element.tagName === "input") {
    const type = asciiLowercase(attribute(element, "type") ?? "");
    if (type === "checkbox" || type === "radio") return attribute(element, "checked") === undefined ? "☐" : "☑";
    return type === "hidden" || type === "password" ? "" : (attribute(element, "value") ?? "");
  }
  if (element.tagName !== "x-select") return undefined;
  const options = findElements(element, "option");
  const shown = options.find((option) => attribute(option, "selected") !== undefined) ?? options[0];
  return shown ? textOf(shown) : "";
}
