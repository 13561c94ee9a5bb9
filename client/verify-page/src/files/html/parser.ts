// Parses HTML within limits. parse5 builds the same tree as a browser, but as plain data, so nothing in it can run or
// load.

import {
  defaultTreeAdapter,
  type DefaultTreeAdapterMap,
  type DefaultTreeAdapterTypes as Tree,
  Parser,
  Tokenizer,
} from "parse5";

import { utf8 } from "../../bytes.ts";
import { ensure } from "../../errors.ts";

export type Element = Tree.Element;
export type ParentNode = Tree.ParentNode;

// The limits are for the whole mail, and stricter than those in the gateway's dom.rs. Past those, the recipient
// gets only the text, so the exhibit must not show more.

/** Parsing takes quadratic time in each of these. */
const [MAX_NODES, MAX_DEPTH, MAX_TOTAL_DEPTH, MAX_ATTRIBUTES] = [50_000, 256, 3_000_000, 64];
/** The parser repeats an unclosed element, with its attributes, in each later paragraph. */
const [MAX_ATTRIBUTE_BYTES, BYTES_PER_ATTRIBUTE] = [4_000_000, 40];
/** The gateway takes separators for attributes if a whole chunk of bytes gives no node. */
const [MAX_ATTRIBUTE_COMPARISONS, CHUNK_BYTES] = [2 ** 27, 1028];

/** The characters after which an attribute can start. Indentation counts once. */
const separatorsOf = (html: string): string => html.replace(/[\t\n\f\r ]+/g, " ").replace(/[!#-&(-.0-\uffff]+/g, "");

export class BoundedParser {
  private nodes = 0;
  private totalDepth = 0;
  private attributeBytes = 0;
  private attributeComparisons = 0;

  /** Throws `Invalid` past a limit. */
  parse(source: string): Tree.Document {
    let [depth, lastNodeOffset] = [0, 0];
    const countSeparators = (): void => {
      const skipped = source.slice(lastNodeOffset, parser.tokenizer.preprocessor.offset);
      lastNodeOffset += skipped.length;
      const separators = 4 * skipped.length < CHUNK_BYTES ? 0 : separatorsOf(skipped).length;
      this.attributeComparisons += (CHUNK_BYTES + separators) * separators;
      ensure(this.attributeComparisons < MAX_ATTRIBUTE_COMPARISONS, "too long tags or comments");
    };
    const count = <T>(node: T): T => {
      countSeparators();
      this.totalDepth += depth + 1;
      ensure(++this.nodes <= MAX_NODES && this.totalDepth <= MAX_TOTAL_DEPTH, "too many nodes");
      return node;
    };
    const treeAdapter: typeof defaultTreeAdapter = {
      ...defaultTreeAdapter,
      createElement: (tag, namespace, attributes) => {
        for (const { value } of attributes) this.attributeBytes += BYTES_PER_ATTRIBUTE + utf8(value).length;
        ensure(this.attributeBytes <= MAX_ATTRIBUTE_BYTES, "too long attributes");
        return count(defaultTreeAdapter.createElement(tag, namespace, attributes));
      },
      createCommentNode: (data) => count(defaultTreeAdapter.createCommentNode(data)),
      // Comments are left out, so that the texts around one are joined, as in the gateway's tree.
      appendChild: (parent, node) => {
        if (node.nodeName !== "#comment") defaultTreeAdapter.appendChild(parent, node);
      },
      adoptAttributes: (element, attributes) => {
        ensure(element.attrs.length <= MAX_ATTRIBUTES, "too many attributes");
        defaultTreeAdapter.adoptAttributes(count(element), attributes);
      },
      insertText: (parent, text) => {
        if (parent.childNodes.at(-1)?.nodeName === "#text") countSeparators();
        else count(text);
        defaultTreeAdapter.insertText(parent, text);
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
    countSeparators();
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

export const attribute = ({ attrs }: Element, name: string): string | undefined =>
  attrs.find((one) => one.name === name)?.value;

/** In document order, without the contents of templates. Repaired tags can nest deeper than the parser's stack. */
function descendants(parent: ParentNode, depth = 0, found: Tree.ChildNode[] = []): Tree.ChildNode[] {
  ensure(depth <= MAX_DEPTH, "nested too deeply");
  for (const node of parent.childNodes) {
    found.push(node);
    if ("tagName" in node && node.tagName !== "x-template") descendants(node, depth + 1, found);
  }
  return found;
}

export const findElements = (parent: ParentNode, tag: string): Element[] =>
  descendants(parent).flatMap((node) => ("tagName" in node && node.tagName === tag ? [node] : []));

export const textOf = (element: Element): string =>
  descendants(element)
    .map((node) => ("value" in node ? node.value : ""))
    .join("");
