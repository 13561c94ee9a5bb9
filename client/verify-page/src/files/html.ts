// The readable text of a mail's HTML. parse5 builds the same tree as a browser, but as plain data, so nothing in it can
// run or load. Styles are not applied: hidden text is shown too, and marked where that is evident.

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
import { generatedTexts, markedSelectors, markOfStyle } from "./styles.ts";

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
const MARKS_BY_TAG = new Map<string, Mark>([
  ["bdo", "reordered"],
  ["datalist", "hidden"],
  ["noembed", "hidden"],
  ["noframes", "hidden"],
  ["del", "struck"],
  ["s", "struck"],
  ["strike", "struck"],
]);
/** No standard element has a longer name. */
const MAX_TAG = 16;

export class HtmlReader {
  private nodes = 0;
  private attributeCharacters = 0;

  /** Absent if the HTML is past a limit. */
  read(source: string): Span[] | undefined {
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
  list?: List;
  row?: { cells: number };
}

interface List {
  indent: string;
  /** Absent in a list with bullets. */
  numbering: string | undefined;
  next: number;
  step: number;
}

class TextWriter {
  private readonly spans: Span[] = [];
  private readonly marksBySelector = new Map<string, Mark>();
  private readonly styles = new Set<string>();
  /** Separators are written only before further text, so that empty layout elements leave no trace. */
  private pending = { lineEnds: 0, prefix: "", space: "" };
  /** No text has followed the start of a cell or list item, so a block there needs no new line. */
  private isAtItemStart = false;

  private readonly parse: (source: string) => Tree.Document;

  constructor(parse: (source: string) => Tree.Document) {
    this.parse = parse;
  }

  write(document: Tree.Document): Span[] {
    this.collectStyleSheets(document, 0);
    this.visitChildren(document, {});
    for (const declaration of new Set([...this.styles].flatMap(generatedTexts))) {
      this.pending = { lineEnds: 1, prefix: "", space: "" };
      this.append(declaration, "generated");
    }
    return this.spans;
  }

  private collectStyleSheets(node: Tree.ParentNode, depth: number): void {
    ensure(depth <= MAX_DEPTH, "nested too deeply");
    if (node.nodeName === "style") {
      this.styles.add(ownText(node));
      for (const [selector, mark] of markedSelectors(ownText(node))) this.marksBySelector.set(selector, mark);
    }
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
  private visitComment(comment: string, { isInComment }: Scope): void {
    const condition = /^\[if[^>]*>/i.exec(comment)?.[0];
    if (!condition || isInComment) return;
    this.visitChildren(this.parse(comment.slice(condition.length)), { mark: "hidden", isInComment: true });
  }

  private visit(element: Tree.Element, outer: Scope): void {
    const tag = element.tagName;
    const style = attribute(element, "style") ?? "";
    this.styles.add(style);
    const isOfficeSettings = outer.isInComment && tag === "xml";
    if (isOfficeSettings || (INVISIBLE.has(tag) && element.namespaceURI !== html.NS.MATHML)) return;
    const scope: Scope = {
      isInComment: outer.isInComment,
      mark:
        outer.mark === "hidden" ? outer.mark : (markOf(element, this.marksBySelector) ?? outer.mark ?? scriptOf(tag)),
      isPreformatted: PREFORMATTED.has(tag) || /white-space\s*:\s*pre/i.test(style) || outer.isPreformatted,
      list: LISTS.has(tag) ? listOf(element, outer.list) : outer.list,
      row: tag === "tr" ? { cells: 0 } : outer.row,
    };
    const lineEnds = PARAGRAPHS.has(tag) ? 2 : BLOCKS.has(tag) ? 1 : 0;
    const isCell = tag === "td" || tag === "th";
    this.breakLine(lineEnds);
    if (tag === "br") this.pending.lineEnds++;
    if (tag === "li") this.startItem(itemLabel(element, scope.list));
    if (isCell && scope.row) this.startItem(scope.row.cells++ > 0 ? " | " : "");
    if (tag === "img" || attribute(element, "background") || /url\(/i.test(style))
      this.append(attribute(element, "alt") ?? "", "picture");
    if (tag === "input") this.appendText(inputText(element), scope);
    if (tag === "option") this.startItem(attribute(element, "selected") === undefined ? "☐ " : "☑ ");
    if (EMBEDDED.has(tag)) this.append(tag, "embedded");

    const spansBefore = this.spans.length;
    this.visitChildren(element, scope);

    const target = tag === "a" ? attribute(element, "href") : undefined;
    if (target && !target.startsWith("#") && target.replace(/^mailto:/, "") !== ownText(element).trim()) {
      this.pending.space = " ";
      this.append(target, "link");
    }
    if (isCell && this.spans.length > spansBefore) this.pending.lineEnds = 0;
    if (tag === "tr" || tag === "li") {
      this.pending.prefix = "";
      this.isAtItemStart = false;
    }
    this.breakLine(lineEnds);
  }

  private breakLine(lineEnds: number): void {
    if (!this.isAtItemStart) this.pending.lineEnds = Math.max(this.pending.lineEnds, lineEnds);
  }

  private startItem(prefix: string): void {
    this.pending.prefix += prefix;
    this.isAtItemStart = true;
  }

  private appendText(text: string, { mark, isPreformatted }: Scope): void {
    if (isPreformatted) {
      this.append(text, mark);
      return;
    }
    if (/^\s/.test(text)) this.pending.space = " ";
    if (text.trim() !== "") this.append(text.trim().replace(/[ \t\n\f\r]+/g, " "), mark);
    if (/\s$/.test(text)) this.pending.space = " ";
  }

  private append(text: string, mark: Mark | undefined): void {
    const { lineEnds, prefix, space } = this.pending;
    const separator = this.spans.length === 0 ? prefix : "\n".repeat(lineEnds) + prefix || space;
    if (separator) this.spans.push({ text: separator });
    this.spans.push({ text, mark });
    this.pending = { lineEnds: 0, prefix: "", space: "" };
    this.isAtItemStart = false;
  }
}

const attribute = ({ attrs }: Tree.Element, name: string): string | undefined =>
  attrs.find((one) => one.name === name)?.value;

const ownText = ({ childNodes }: Tree.Element): string =>
  childNodes.map((node) => ("value" in node ? node.value : "")).join("");

const scriptOf = (tag: string): Mark | undefined => (tag === "sup" || tag === "sub" ? tag : undefined);

function markOf(element: Tree.Element, marksBySelector: Map<string, Mark>): Mark | undefined {
  const tag = element.tagName;
  const isClosed = (tag === "details" || tag === "dialog") && attribute(element, "open") === undefined;
  if (isClosed || EMBEDDED.has(tag) || attribute(element, "hidden") !== undefined) return "hidden";
  const classes = attribute(element, "class")?.split(/\s+/) ?? [];
  const selectors = [`#${attribute(element, "id") ?? ""}`, ...classes.map((name) => `.${name}`)];
  const marks = selectors.map(
    (selector) => marksBySelector.get(selector) ?? marksBySelector.get(`${tag.slice(0, MAX_TAG)}${selector}`),
  );
  return markOfStyle(attribute(element, "style") ?? "") ?? marks.find(Boolean) ?? MARKS_BY_TAG.get(tag);
}

function inputText(input: Tree.Element): string {
  const type = attribute(input, "type")?.toLowerCase();
  if (type === "checkbox" || type === "radio") return attribute(input, "checked") === undefined ? "☐" : "☑";
  return type === "hidden" || type === "password" ? "" : (attribute(input, "value") ?? "");
}

function integer(element: Tree.Element, name: string): number | undefined {
  const value = Number.parseInt(attribute(element, name) ?? "", 10);
  return Math.abs(value) < 2 ** 31 ? value : undefined;
}

function listOf(element: Tree.Element, outer: List | undefined): List {
  const isReversed = attribute(element, "reversed") !== undefined;
  const items = element.childNodes.filter(({ nodeName }) => nodeName === "li").length;
  return {
    indent: outer ? `${outer.indent}   ` : "",
    numbering: element.tagName === "ol" ? (attribute(element, "type") ?? "1") : undefined,
    next: integer(element, "start") ?? (isReversed ? items : 1),
    step: isReversed ? -1 : 1,
  };
}

/** A letter refers to its clauses by their labels, so these are the ones that a browser shows. Advances the list. */
function itemLabel(item: Tree.Element, list: List | undefined): string {
  if (list?.numbering === undefined) return `${list?.indent ?? ""}• `;
  const number = integer(item, "value") ?? list.next;
  list.next = number + list.step;
  const numbering = attribute(item, "type") ?? list.numbering;
  const format = /^a$/i.test(numbering) ? alphabetic : /^i$/i.test(numbering) ? roman : String;
  const label = number > 0 && number < 4000 ? format(number) : String(number);
  return `${list.indent}${/^[AI]$/.test(numbering) ? label.toUpperCase() : label}. `;
}

const alphabetic = (number: number): string =>
  number === 0 ? "" : alphabetic(Math.floor((number - 1) / 26)) + String.fromCharCode(0x61 + ((number - 1) % 26));

const ROMAN_DIGITS = { m: 1000, cm: 900, d: 500, cd: 400, c: 100, xc: 90, l: 50, xl: 40, x: 10, ix: 9, v: 5, iv: 4 };

function roman(number: number): string {
  const digit = Object.entries(ROMAN_DIGITS).find(([, value]) => value <= number);
  return digit ? digit[0] + roman(number - digit[1]) : "i".repeat(number);
}
