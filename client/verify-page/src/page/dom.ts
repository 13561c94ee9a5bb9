// The only place where strings enter the document, as text nodes unless the HTML filter wrote them.

import type { FilteredHtml } from "../report.ts";

export type Child = Node | string | false | undefined;

/** Shows control characters and bidirectional overrides as their code points, so that they cannot reorder the text. */
export const visible = (text: string): string =>
  text.replace(
    /(?!\t)[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu,
    (character) => `[U+${character.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}]`,
  );

export function fill<E extends Element>(parent: E, ...children: Child[]): E {
  const present = children.filter((child) => child !== false && child !== undefined);
  parent.replaceChildren(...present.map((child) => (typeof child === "string" ? visible(child) : child)));
  return parent;
}

export function element<K extends keyof HTMLElementTagNameMap>(
  tag: K,
  properties: Partial<Pick<HTMLElement, "className" | "lang" | "translate">>,
  ...children: Child[]
): HTMLElementTagNameMap[K] {
  return fill(Object.assign(document.createElement(tag), properties), ...children);
}

/** Somebody else's text, isolated from the direction of the text around it. Browsers must not translate it. */
export const foreign = (text: string): HTMLElement => element("bdi", { translate: false }, text);

/** A small frame has no heading, so its text must not fill a page. */
const MAX_QUOTED = 400;

/** The sender's words, in a small frame that sets them apart from the page's. */
export const quoted = (text: string): HTMLElement =>
  element(
    "bdi",
    { className: "quoted", translate: false },
    text.slice(0, MAX_QUOTED),
    text.length > MAX_QUOTED && " […]",
  );

/** Parsed as a fragment, it cannot close an element of the page. That parser leaves shadow roots to the caller. */
export function filteredLetter({ markup }: FilteredHtml): DocumentFragment {
  const letter = document
    .createRange()
    .createContextualFragment(markup.replaceAll('<template shadowrootmode="open"', "<template"));
  for (const { parentElement: host, content } of letter.querySelectorAll("template")) {
    host?.attachShadow({ mode: "open" }).append(content);
    host?.replaceChildren();
  }
  return letter;
}

/** A text that keeps its line ends. */
export const lines = (text: string): Node => document.createTextNode(text.split("\n").map(visible).join("\n"));

/** For more nodes than a call can have arguments. */
export function sequence(nodes: Node[]): Node {
  const fragment = document.createDocumentFragment();
  for (const node of nodes) fragment.append(node);
  return fragment;
}

export const code = (text: string): HTMLElement => element("code", { lang: "en", translate: false }, text);

export type Row = [label: string, ...value: Child[]] | false | undefined;

export function table(...rows: Row[]): HTMLElement {
  const cells = rows.flatMap((row) => (row ? [element("dt", {}, row[0]), element("dd", {}, ...row.slice(1))] : []));
  return element("dl", {}, ...cells);
}

export function find<E extends Element>(selector: string, type: new () => E): E {
  const found = document.querySelector(selector);
  if (!(found instanceof type)) throw new Error(`the page lacks ${selector}`);
  return found;
}
