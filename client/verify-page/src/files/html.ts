// The readable text of a mail's HTML. parse5 builds the same tree as a browser, but as plain data, so nothing in it can
// run or load. No style or attribute hides a word.
//
// The recipient's page must show every word that is shown here, with the same labels, quotations and columns. Its
// counterpart is client/mime/src/mail_viewer/html/unstyled, and the pickup pages' `chromium::exhibit` compares the two.

import {
  defaultTreeAdapter,
  type DefaultTreeAdapterMap,
  type DefaultTreeAdapterTypes as Tree,
  html,
  Parser,
  Tokenizer,
} from "parse5";

import { ensure, Invalid } from "../errors.ts";
import type { Mark, Span } from "../report.ts";
import { LineWriter } from "./lines.ts";
import { listLabel, StyleRules, type TextStyle } from "./styles.ts";

/** Parsing takes quadratic time in each of these. Elements and comments are counted for the whole mail. */
const [MAX_NODES, MAX_DEPTH, MAX_ATTRIBUTES] = [50_000, 256, 64];
/** The parser repeats an unclosed element, with its attributes, in each later paragraph. */
const MAX_ATTRIBUTE_CHARACTERS = 16_000_000;

const tags = (names: string): Set<string> => new Set(names.split(/\s+/));
/** No mail program shows their content, except within MathML. */
const INVISIBLE = tags("script style template title");
const EMBEDDED = tags("applet audio canvas embed frameset iframe math meter object progress svg video");
const PREFORMATTED = tags("listing plaintext pre textarea xmp");
const PARAGRAPHS = tags("blockquote dl h1 h2 h3 h4 h5 h6 hr p pre table");
const LISTS = tags("dir menu ol ul");
const BLOCKS = tags(`address article aside caption center dd details dialog dir div dt fieldset figcaption figure footer
  form header hgroup legend li listing main menu nav ol option plaintext section summary textarea tr ul xmp`);
const STRUCK = tags("del s strike");
/** The order in which a browser shows the parts of a table. */
const TABLE_PARTS = ["caption", "thead", "tbody", "tfoot"];
/** HTML's limit for `colspan`. A cell further to the right does not span rows. */
const MAX_SPAN = 1000;
const MAX_COLUMNS = 10_000;
/** Word's `behavior:url(#default#VML)`, fonts and imported style sheets are no pictures. */
const CSS_PICTURE = /(?<!(?:src\s{0,9}:|@import)\s{0,9})url\((?![\s"']{0,9}#)/i;
/** Any other `href` leads nowhere, and could carry sentences that the recipient never saw. */
const ABSOLUTE_URL = /^([a-z][a-z0-9+.-]*:\S|\/\/)/i;

export interface HtmlText {
  spans: Span[];
  /** The attribute values and style sheets that have a `data:` URL. */
  dataUrlSources: string[];
}

export class HtmlReader {
  private nodes = 0;
  private attributeCharacters = 0;

  /** Absent if the HTML is past a limit. */
  read(source: string): HtmlText | undefined {
    try {
      return new TextWriter((comment) => this.parse(comment)).write(this.parse(source));
    } catch (error) {
      if (error instanceof Invalid) return undefined;
      throw error;
    }
  }

  private parse(source: string): Tree.Document {
    let depth = 0;
    const count = <T>(node: T): T => {
      ensure(++this.nodes <= MAX_NODES, "too many elements");
      return node;
    };
    const treeAdapter: typeof defaultTreeAdapter = {
      ...defaultTreeAdapter,
      createElement: (tag, namespace, attributes) => {
        for (const { value } of attributes) this.attributeCharacters += value.length;
        ensure(this.attributeCharacters <= MAX_ATTRIBUTE_CHARACTERS, "too long attributes");
        return count(defaultTreeAdapter.createElement(tag, namespace, attributes));
      },
      createCommentNode: (data) => count(defaultTreeAdapter.createCommentNode(data)),
      adoptAttributes: (element, attributes) => {
        ensure(element.attrs.length <= MAX_ATTRIBUTES, "too many attributes");
        defaultTreeAdapter.adoptAttributes(count(element), attributes);
      },
      // Misplaced text in a table is moved before it, word by word, with a search among the table's siblings.
      insertTextBefore: (parent, text, table) => {
        defaultTreeAdapter.insertTextBefore(parent, count(text), table);
      },
      onItemPush: () => {
        ensure(++depth <= MAX_DEPTH, "nested too deeply");
      },
      onItemPop: () => depth--,
    };
    const parser = new Parser<DefaultTreeAdapterMap>({ treeAdapter, scriptingEnabled: false });
    parser.tokenizer = new BoundedTokenizer(parser.options, parser);
    parser.tokenizer.write(source, true);
    return parser.document;
  }
}

class BoundedTokenizer extends Tokenizer {
  protected override _createAttr(firstCharacter: string): void {
    const tag = this.currentToken;
    ensure(!tag || !("attrs" in tag) || tag.attrs.length < MAX_ATTRIBUTES, "too many attributes");
    super._createAttr(firstCharacter);
  }
}

/** The state that a node inherits from its ancestors. */
interface Scope {
  mark?: Mark;
  isPreformatted?: boolean;
  isInComment?: boolean;
  isInQuotationMarks?: boolean;
  list?: List;
  orderedListLevel?: number;
  /** The cells of a table within a table of several columns get another separator. */
  isInColumn?: boolean;
}

interface List {
  indent: string;
  listStyle: string;
  next: number;
  step: number;
}

class TextWriter {
  private readonly lines = new LineWriter();
  private readonly rules = new StyleRules();
  /** The parser gives the copies of an unclosed element the same attribute objects. */
  private readonly dataUrlSources = new Set<{ value: string }>();
  private sheetPictures = 0;
  private quotations = 0;

  private readonly parse: (source: string) => Tree.Document;

  constructor(parse: (source: string) => Tree.Document) {
    this.parse = parse;
  }

  write(document: Tree.Document): HtmlText {
    this.collectStyleSheets(document, 0);
    this.visitChildren(document, {});
    for (let count = 0; count < this.sheetPictures; count++) {
      this.lines.breakLine(1);
      this.lines.append("", "picture");
    }
    return { spans: this.lines.spans, dataUrlSources: [...this.dataUrlSources].map(({ value }) => value) };
  }

  private collectStyleSheets(node: Tree.ParentNode, depth: number): void {
    ensure(depth <= MAX_DEPTH, "nested too deeply");
    if (node.nodeName === "style") this.rules.addSheet(ownText(node));
    for (const child of node.childNodes) if ("tagName" in child) this.collectStyleSheets(child, depth + 1);
  }

  private visitChildren({ childNodes }: Tree.ParentNode, scope: Scope): void {
    for (const node of childNodes) {
      if ("tagName" in node) this.visit(node, scope);
      else if ("value" in node) this.appendText(node.value, scope);
      else if ("data" in node) this.visitComment(node.data, scope);
    }
  }

  /** Outlook displays the HTML in a conditional comment. */
  private visitComment(comment: string, scope: Scope): void {
    const condition = /^\[if[^>]*>/i.exec(comment)?.[0];
    if (!condition || scope.isInComment) return;
    this.visitChildren(this.parse(comment.slice(condition.length)), { ...scope, isInComment: true });
  }

  private visit(element: Tree.Element, outer: Scope): void {
    const { lines } = this;
    const tag = element.tagName;
    if (tag === "style") this.recordSheetPictures(ownText(element));
    const isOfficeSettings = outer.isInComment && tag === "xml";
    if (isOfficeSettings || (INVISIBLE.has(tag) && element.namespaceURI !== html.NS.MATHML)) return;
    const style = this.styleOf(element, outer);
    const scope = innerScope(element, style, outer);
    const lineEnds = PARAGRAPHS.has(tag) ? 2 : BLOCKS.has(tag) || style.isBlock ? 1 : 0;
    const writeContent = (): void => {
      this.writeContent(element, scope);
    };
    lines.breakLine(lineEnds);
    if (tag === "blockquote") {
      this.quotations++;
      lines.within({ label: "> ", margin: "> " }, writeContent);
    } else if (tag === "li") {
      lines.within({ label: itemLabel(element, style, scope.list), margin: "" }, writeContent);
    } else if (tag === "option") {
      lines.within({ label: attribute(element, "selected") === undefined ? "☐ " : "☑ ", margin: "" }, writeContent);
    } else if (tag === "q") {
      lines.append(outer.isInQuotationMarks ? "‘" : "“", scope.mark);
      writeContent();
      lines.append(outer.isInQuotationMarks ? "’" : "”", scope.mark);
    } else {
      writeContent();
    }
    lines.breakLine(lineEnds);
  }

  private writeContent(element: Tree.Element, scope: Scope): void {
    const { lines } = this;
    const tag = element.tagName;
    if (tag === "br") lines.pendingLineEnds++;
    this.namePictures(element);
    if (tag === "input") this.appendText(inputText(element), scope);
    if (EMBEDDED.has(tag)) lines.append(tag, "embedded");

    if (tag === "table") this.writeTable(element, scope);
    else this.visitChildren(element, scope);

    const target = tag === "a" ? attribute(element, "href")?.trim() : undefined;
    if (target && ABSOLUTE_URL.test(target) && target.replace(/^mailto:/, "") !== ownText(element).trim()) {
      lines.hasPendingSpace = true;
      lines.append(target.replace(/\s/g, encodeURIComponent), "link");
    }
  }

  private writeTable(table: Tree.Element, outer: Scope): void {
    const parts = TABLE_PARTS.flatMap((tag) => childElements(table, tag));
    const rows = parts.flatMap((part) => childElements(part, "tr"));
    const hasColumns = rows.some((row) => childElements(row, "td", "th").length > 1);
    for (const part of parts) {
      if (part.tagName === "caption") {
        this.visit(part, outer);
        continue;
      }
      const scope = innerScope(part, this.styleOf(part, outer), outer);
      this.namePictures(part);
      const firstFreeRows: number[] = [];
      for (const [index, row] of childElements(part, "tr").entries()) {
        this.lines.breakLine(1);
        this.namePictures(row);
        this.writeRow(
          placeCells(row, index, firstFreeRows),
          innerScope(row, this.styleOf(row, scope), scope),
          hasColumns,
        );
      }
    }
    // The parser leaves style sheets, hidden inputs and conditional comments between the cells.
    for (const node of betweenCells(table)) {
      if ("tagName" in node) this.visit(node, outer);
      else if ("data" in node) this.visitComment(node.data, outer);
    }
  }

  private writeRow(cells: [column: number, cell: Tree.Element][], scope: Scope, hasColumns: boolean): void {
    const { lines } = this;
    const separator = scope.isInColumn ? " ¦ " : " | ";
    let lastColumn = 0;
    for (const [column, cell] of cells) {
      const [spanCount, lineEnds, quotations] = [lines.spans.length, lines.pendingLineEnds, this.quotations];
      const margin = separator.repeat(column);
      lines.within({ label: separator.repeat(column - lastColumn), labelInNewLine: margin, margin }, () => {
        this.visit(cell, { ...scope, isInColumn: scope.isInColumn || hasColumns || column > 0 });
      });
      const isEmpty = lines.spans.length === spanCount;
      if (!isEmpty) lastColumn = column;
      // In the same line, the next cell would seem to be quoted too.
      lines.pendingLineEnds = isEmpty ? lineEnds : Number(this.quotations > quotations);
    }
  }

  private namePictures(element: Tree.Element): void {
    for (const one of element.attrs) if (/data:/i.test(one.value)) this.dataUrlSources.add(one);
    if (element.tagName === "img") this.lines.append(attribute(element, "alt") ?? "", "picture");
    else if (attribute(element, "background") || CSS_PICTURE.test(attribute(element, "style") ?? ""))
      this.lines.append("", "picture");
  }

  private recordSheetPictures(sheet: string): void {
    if (/data:/i.test(sheet)) this.dataUrlSources.add({ value: sheet });
    this.sheetPictures += sheet.split("}").filter((rule) => CSS_PICTURE.test(rule)).length;
    ensure(this.sheetPictures <= MAX_NODES, "too many pictures");
  }

  private styleOf(element: Tree.Element, { orderedListLevel = 0 }: Scope): TextStyle {
    return this.rules.styleOf(element.tagName, orderedListLevel, (name) => attribute(element, name));
  }

  private appendText(text: string, { mark, isPreformatted }: Scope): void {
    const { lines } = this;
    if (isPreformatted) {
      let end = text.length;
      while (text[end - 1] === "\n") end--;
      if (end > 0) lines.append(text.slice(0, end), mark);
      lines.pendingLineEnds += text.length - end;
      return;
    }
    if (/^\s/.test(text)) lines.hasPendingSpace = true;
    if (text.trim() !== "") lines.append(text.trim().replace(/[ \t\n\f\r]+/g, " "), mark);
    if (/\s$/.test(text)) lines.hasPendingSpace = true;
  }
}

const attribute = ({ attrs }: Tree.Element, name: string): string | undefined =>
  attrs.find((one) => one.name === name)?.value;

const ownText = ({ childNodes }: Tree.Element): string =>
  childNodes.map((node) => ("value" in node ? node.value : "")).join("");

const childElements = ({ childNodes }: Tree.Element, ...names: string[]): Tree.Element[] =>
  childNodes.flatMap((node) => ("tagName" in node && names.includes(node.tagName) ? [node] : []));

const betweenCells = ({ childNodes }: Tree.Element): Tree.ChildNode[] =>
  childNodes.flatMap((node) => {
    if ("tagName" in node && /^(colgroup|thead|tbody|tfoot|tr)$/.test(node.tagName)) return betweenCells(node);
    return /^(caption|td|th)$/.test(node.nodeName) ? [] : [node];
  });

function innerScope(element: Tree.Element, style: TextStyle, outer: Scope): Scope {
  const tag = element.tagName;
  const script = tag === "sup" || tag === "sub" ? tag : undefined;
  return {
    ...outer,
    mark: (style.isStruck ?? STRUCK.has(tag)) ? "struck" : (outer.mark ?? script),
    isPreformatted: PREFORMATTED.has(tag) || style.isPreformatted || outer.isPreformatted,
    isInQuotationMarks: tag === "q" || outer.isInQuotationMarks,
    orderedListLevel: (outer.orderedListLevel ?? 0) + Number(tag === "ol"),
    list: LISTS.has(tag) ? listOf(element, style, outer.list) : outer.list,
  };
}

/** The column of each cell. `firstFreeRows` records for each column how far the cells above reach. */
function placeCells(row: Tree.Element, index: number, firstFreeRows: number[]): [number, Tree.Element][] {
  let next = 0;
  return childElements(row, "td", "th").map((cell) => {
    while ((firstFreeRows[next] ?? 0) > index) next++;
    const column = next;
    ensure(column <= MAX_COLUMNS, "too many columns");
    next += Math.min(Math.max(integer(cell, "colspan") ?? 1, 1), MAX_SPAN);
    const rows = integer(cell, "rowspan") ?? 1;
    if (rows === 0 || rows > 1) {
      for (let spanned = column; spanned < Math.min(next, MAX_SPAN); spanned++)
        firstFreeRows[spanned] = Math.max(firstFreeRows[spanned] ?? 0, index + (rows || Infinity));
    }
    return [column, cell];
  });
}

function inputText(input: Tree.Element): string {
  const type = attribute(input, "type")?.toLowerCase();
  if (type === "checkbox" || type === "radio") return attribute(input, "checked") === undefined ? "☐" : "☑";
  return type === "hidden" || type === "password" ? "" : (attribute(input, "value") ?? "");
}

function integer(element: Tree.Element, name: string): number | undefined {
  const value = Number(/^[ \t\n\f\r]*([+-]?\d+)/.exec(attribute(element, name) ?? "")?.[1]);
  return Math.abs(value) < 2 ** 31 ? value : undefined;
}

function listOf(element: Tree.Element, { listStyle }: TextStyle, outer: List | undefined): List {
  const isReversed = attribute(element, "reversed") !== undefined;
  return {
    indent: outer ? `${outer.indent}   ` : "",
    listStyle: listStyle ?? (element.tagName === "ol" ? "decimal" : "disc"),
    next: integer(element, "start") ?? (isReversed ? childElements(element, "li").length : 1),
    step: isReversed ? -1 : 1,
  };
}

/** Advances the list. */
function itemLabel(item: Tree.Element, { listStyle }: TextStyle, list: List | undefined): string {
  if (!list) return "• ";
  const number = integer(item, "value") ?? list.next;
  list.next = number + list.step;
  const label = listLabel(listStyle ?? list.listStyle, number);
  return list.indent + (label && `${label} `);
}
