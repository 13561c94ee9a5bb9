// Filters a mail's HTML into a letter that hides no word, for a browser to lay out with client/mime/letter/letter.css.
//
// client/mime/src/mail_viewer/html writes the same bytes for the recipient, from the same table
// (test/letter-vectors.test.ts). The output has only allowed elements and attributes, with all text escaped, so nothing
// in it can run or load.

import { html } from "parse5";

import { Invalid } from "../../errors.ts";
import { Block, type Placement } from "./blocks.ts";
import { type CellSpan, limitSpans } from "./merged-cells.ts";
import { attribute, BoundedParser, type Element, findElements, type ParentNode, textOf } from "./parser.ts";
import {
  allowsAttribute,
  ATTRIBUTES_AS_STYLES,
  ELEMENTS,
  LIMITS,
  PATTERNS,
  SYMBOL_FONTS,
  type SymbolFont,
} from "./rules.ts";
import { type Declaration, parseDeclarations, type SelectorTargets, StyleFilter, tagClass } from "./styles.ts";
import { asciiLowercase, escapeHtml, textMarkup, trimAscii } from "./text.ts";

/** A longer base would be repeated in every link, and is ignored. */
const MAX_BASE_URL_LENGTH = 128;
/** How much is shown of the address in a `mailto:` or `tel:` link. */
const MAX_ADDRESS_LENGTH = 100;
/** A hidden or moved cell would shift the others under a merged one. */
const PINNED_STYLE = "display:revert!important;vertical-align:top!important";
const DIVIDER = '<data class="divider"></data>';

/** Gives the `data:` URL of a picture that is to be drawn. */
type ResolvePicture = (url: string) => string | undefined;

/** Filters the HTML parts of one mail, which share its limits. */
export class HtmlFilter {
  /** The hosts and addresses that links lead to, and an ellipsis if there are more. */
  readonly links: string[] = [];
  private readonly parser = new BoundedParser();
  private readonly styles = new StyleFilter();
  private partCount = 0;
  private readonly resolvePicture: ResolvePicture;

  constructor(resolvePicture: ResolvePicture) {
    this.resolvePicture = resolvePicture;
  }

  /** Empty if the part has neither text nor a picture, and absent if it is past a limit. */
  letter(source: string): string | undefined {
    try {
      // Parsers differ within these elements, and would disagree on what is text. Unknown elements they parse alike.
      const document = this.parser.parse(source.replace(PATTERNS.ambiguousTag, "$1x-$2"));
      return new Walker(document, this.styles, this.resolvePicture, this.links).write(++this.partCount);
    } catch (error) {
      if (error instanceof Invalid) return undefined;
      throw error;
    }
  }
}

class Walker {
  private readonly spans = new Map<Element, CellSpan>();
  private readonly targets: SelectorTargets = { elementCount: 0, names: new Set() };
  private readonly baseUrl: URL | undefined;
  private block = new Block();
  private hasContent = false;
  private out = "";
  private readonly document: ParentNode;
  private readonly styles: StyleFilter;
  private readonly resolvePicture: ResolvePicture;
  private readonly links: string[];

  constructor(document: ParentNode, styles: StyleFilter, resolvePicture: ResolvePicture, links: string[]) {
    this.document = document;
    this.styles = styles;
    this.resolvePicture = resolvePicture;
    this.links = links;
    const [base] = findElements(document, "base").flatMap((element) => attribute(element, "href") ?? []);
    this.baseUrl = base !== undefined && base.length <= MAX_BASE_URL_LENGTH ? parseUrl(base) : undefined;
  }

  write(partNumber: number): string {
    this.writeChildren(this.document, undefined);
    const sheets = findElements(this.document, "style")
      .filter((style) => style.namespaceURI === html.NS.HTML)
      .filter((style) => PATTERNS.screenMedia.test(attribute(style, "media") ?? ""))
      .map((style) => this.styles.sheet(textOf(style), `.letter .p${partNumber}`, this.targets));
    // No end tag of the sender's can close an article or a section, since neither is kept.
    const section = `<section class="p${partNumber}">${this.out}</section>`;
    return this.hasContent ? `<article class="letter"><style>${sheets.join("")}</style>${section}</article>` : "";
  }

  private writeChildren({ childNodes }: ParentNode, font: SymbolFont | undefined): void {
    for (const node of childNodes) {
      if ("value" in node) this.writeText(node.value, font);
      else if ("tagName" in node && !ELEMENTS.droppedWithContent.has(node.tagName)) this.writeElement(node, font);
    }
  }

  private writeText(text: string, font: SymbolFont | undefined): void {
    this.hasContent ||= /[^\t\n\f\r \u00a0]/.test(text);
    if (trimAscii(text) !== "" && this.block.addNode("inline")) this.out += DIVIDER;
    const pieces = this.block.split(text, LIMITS.blockAtNewline);
    this.out += pieces.map((piece) => textMarkup(piece, font)).join(DIVIDER);
  }

  private writeElement(element: Element, inheritedFont: SymbolFont | undefined): void {
    const declarations = ownDeclarations(element);
    const [tag, placement] = this.writeStartTag(element, declarations);
    const outerBlock = this.block;
    this.block = isNeverInline(tag) ? new Block() : outerBlock.enter(placement);
    const text = tag === "img" ? undefined : replacementText(element);
    if (text === undefined) this.writeChildren(element, symbolFont(declarations, inheritedFont));
    else this.writeText(text, undefined);
    this.writeEndTag(tag, outerBlock);
  }

  private writeEndTag(tag: string, outerBlock: Block): void {
    const inlineContent = isNeverInline(tag) ? new Block() : this.block;
    this.block = outerBlock;
    this.block.addContent(inlineContent, tag === "br" || ELEMENTS.blocks.has(tag));
    if (!ELEMENTS.withoutEndTag.has(tag)) this.out += `</${tag}>`;
  }

  /** Returns the tag that the element has become. */
  private writeStartTag(element: Element, declarations: Declaration[]): [tag: string, Placement] {
    const picture = element.tagName === "img" ? this.resolvePicture(pictureUrl(element)) : undefined;
    const tag = element.tagName === "img" && picture === undefined ? "span" : writtenTag(element);
    if (["thead", "tbody", "tfoot"].includes(tag)) limitSpans(element, this.spans);
    const span = this.spans.get(element);
    let style = this.styles.declarations(declarations, !ELEMENTS.tableParts.has(tag));
    if (span) style += (style && ";") + PINNED_STYLE;
    const placement = placementOf(element, tag, style);
    if (!ELEMENTS.tableParts.has(tag) && this.block.addNode(placement)) this.out += DIVIDER;
    // A float within a word would be laid over it.
    const isAligned = ["table", "img"].includes(tag) && attribute(element, "align") !== undefined;
    if (style.includes("float:") || isAligned) this.out += "<wbr>";
    this.out += `<${tag}`;
    if (picture !== undefined) {
      this.hasContent = true;
      this.writeAttribute("src", picture);
      // A browser would draw `alt` in place of a damaged picture, and clip it.
      this.writeAttribute("aria-label", attribute(element, "alt") ?? "");
    }
    const href = attribute(element, "href");
    if (tag === "a" && href !== undefined) this.writeLink(trimAscii(href));
    this.writeAllowedAttributes(element, span);
    this.writeNames(element, tag);
    if (style) this.writeAttribute("style", style);
    // Parsers drop the first line break of a `<pre>`.
    this.out += tag === "pre" ? ">\n" : ">";
    this.targets.elementCount++;
    return [tag, placement];
  }

  private writeLink(source: string): void {
    const url = parseUrl(source, this.baseUrl);
    // URL parsers differ in what they escape, so an absolute URL stays as it is.
    const href = url && [source, url.href].find((one) => PATTERNS.link.test(one));
    if (!url || !href) return;
    this.writeAttribute("href", href);
    this.out += ' target="_blank" rel="noopener noreferrer"';
    const [target, { links }] = [url.hostname || url.pathname.slice(0, MAX_ADDRESS_LENGTH), this];
    if (links.length <= LIMITS.links && !links.includes(target)) links.push(links.length < LIMITS.links ? target : "…");
  }

  private writeAllowedAttributes(element: Element, span: CellSpan | undefined): void {
    for (const { name, value } of element.attrs) {
      if (!allowsAttribute(name, value)) continue;
      this.writeAttribute(name, span && (name === "colspan" || name === "rowspan") ? String(span[name]) : value);
    }
    if (element.tagName === "dialog" && attribute(element, "open") === undefined) this.out += " hidden";
  }

  /** Writes classes and ID with a prefix, so that they match nothing of the page. */
  private writeNames(element: Element, tag: string): void {
    const classes = tag === element.tagName ? [] : [tagClass(element.tagName)];
    for (const name of attribute(element, "class")?.split(/[\t\n\f\r ]/) ?? []) {
      if (!PATTERNS.name.test(name)) continue;
      classes.push(`m-${name}`);
      this.targets.names.add(`.${name}`);
    }
    if (classes.length > 0) this.writeAttribute("class", classes.join(" "));
    const id = attribute(element, "id") ?? "";
    if (!PATTERNS.name.test(id)) return;
    this.writeAttribute("id", `m-${id}`);
    this.targets.names.add(`#${id}`);
  }

  private writeAttribute(name: string, value: string): void {
    this.out += ` ${name}="${escapeHtml(value)}"`;
  }
}

function placementOf(element: Element, tag: string, style: string): Placement {
  const side = asciiLowercase(attribute(element, "align") ?? "");
  if (style.includes("float:") || (tag === "img" && ["left", "right"].includes(side))) return "float";
  return ELEMENTS.blocks.has(tag) ? "ownLine" : "inline";
}

const isNeverInline = (tag: string): boolean => tag === "table" || ELEMENTS.tableParts.has(tag);

function writtenTag({ tagName, namespaceURI }: Element): string {
  if (namespaceURI !== html.NS.HTML) return "span";
  return ELEMENTS.kept.has(tagName) ? tagName : ELEMENTS.writtenAsDiv.has(tagName) ? "div" : "span";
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

/** The attributes that stand for styles, and then the `style` attribute. */
function ownDeclarations(element: Element): Declaration[] {
  const hints = element.attrs.map(({ name, value }) => {
    const property = ATTRIBUTES_AS_STYLES.get(name);
    return property ? `${property}:${value};` : "";
  });
  return parseDeclarations(hints.join("") + (attribute(element, "style") ?? ""));
}

function symbolFont(declarations: Declaration[], inherited: SymbolFont | undefined): SymbolFont | undefined {
  const font = declarations.filter(({ property }) => property === "font" || property === "font-family").pop();
  return font ? SYMBOL_FONTS.get(trimAscii(font.value.split(",")[0]?.replace(/["']/g, "") ?? "")) : inherited;
}

/** The text that stands for a form control, or for a picture that is not drawn. */
function replacementText(element: Element): string | undefined {
  if (element.tagName === "img") {
    const description = trimAscii(attribute(element, "alt") ?? "");
    return description && `[${description}]`;
  }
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
