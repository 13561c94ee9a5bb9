// Passes or drops one declaration, by the table.

import { utf8 } from "../../bytes.ts";
import { BACKGROUND, LIMITS, PATTERNS, SCREEN, STYLE_RULES } from "./rules.ts";
import { asciiLowercase, trimAscii } from "./text.ts";

/** What is written for a declaration, and what it means for the letter. */
export interface Declaration {
  /** Each written declaration ends with a semicolon. */
  css: string;
  /** Where it lets its letter take the screen's width. `alone` is on an element that has no words beside it. */
  flow: "anywhere" | "alone" | "never";
  /** How many of the sender's variables it refers to. */
  references: number;
}

export const DROPPED: Declaration = { css: "", flow: "anywhere", references: 0 };

export const isLongerThan = (text: string, bytes: number): boolean =>
  text.length > bytes || (3 * text.length > bytes && utf8(text).length > bytes);

const occurrences = (text: string, part: string): number => text.split(part).length - 1;
const withValue = (template: string, value: string): string => template.split("$").join(value);
/** The page's own variables would tell the two readers apart. */
const prefixed = (variable: string): string => `--m${variable}`;

export function splitDeclaration(
  source: string,
): { property: string; value: string; isImportant: boolean } | undefined {
  const [, name, value = "", priority] = PATTERNS.declaration.exec(source) ?? [];
  if (name === undefined) return undefined;
  const property = name.startsWith("--") ? prefixed(name) : asciiLowercase(name);
  return { property, value: trimAscii(value), isImportant: priority !== undefined };
}

export function filterDeclaration(source: string): Declaration {
  const parts = splitDeclaration(source);
  if (!parts) return DROPPED;
  const { property, value, isImportant } = parts;
  const [declaration, written]: [Declaration, string[]] = [{ ...DROPPED }, []];
  const applied = applyRule(property, value);
  if (property === "background" || property === "background-color") {
    // The browser drops each token that is no colour.
    const tokens = value.match(PATTERNS.backgroundToken)?.slice(0, LIMITS.tokensPerBackground) ?? [];
    const colors = tokens.flatMap((token) => settle(token === "none" ? "transparent" : token) ?? []);
    written.push(...colors.map((color) => withValue(BACKGROUND, color)));
  } else if (applied) {
    const text = `${property}:${value}`;
    if (!PATTERNS.flowing.test(text)) declaration.flow = PATTERNS.flowingAlone.test(text) ? "alone" : "never";
    written.push(applied);
  }
  if (property === "font" || property === "font-family") {
    const family = value.search(PATTERNS.monospace) >= 0 ? "var(--fp-mono)" : "var(--fp-sans)";
    written.push(`--fp-family:${value === "inherit" ? value : family}`);
  }
  declaration.css = written.map((one) => (isImportant ? `${one}!important;` : `${one};`)).join("");
  declaration.references = occurrences(declaration.css, "--m--") - Number(property.startsWith("--") && !!applied);
  return declaration;
}

/** What the first matching rule writes. */
function applyRule(property: string, value: string): string | undefined {
  const settled = settle(value);
  if (settled === undefined) return undefined;
  for (const { pattern, write } of STYLE_RULES) {
    const match = pattern.exec(`${property}:${settled}`);
    if (!match) continue;
    const css = withValue(write.replace("#", match[1] ?? "").replace("@", property), settled);
    return css === "" ? undefined : css;
  }
  return undefined;
}

/**
 * The value with fixed units. Absent if it has a function, unit or prefix that browsers may not share, or if a browser
 * would not end it where the filter does.
 */
function settle(value: string): string | undefined {
  if (isLongerThan(value, LIMITS.valueBytes)) return undefined;
  const closers: string[] = [];
  let out = "";
  for (const token of value.match(PATTERNS.valueToken) ?? []) {
    if (token.startsWith("--") && !token.endsWith("(")) {
      out += prefixed(token);
    } else if (PATTERNS.knownToken.test(token)) {
      if (token === "[") closers.push("]");
      else if (token.endsWith("(")) closers.push(")");
      else if ((token === ")" || token === "]") && closers.pop() !== token) return undefined;
      out += token;
    } else {
      const [, number, viewportUnit] = PATTERNS.relativeLength.exec(token) ?? [];
      if (number === undefined) return undefined;
      const side = /^(vw|vmin)$/i.test(viewportUnit ?? "") ? SCREEN.width : SCREEN.height;
      out += `calc(${number}*${viewportUnit ? `${side / 100}px` : "var(--fp-rem)"})`;
    }
  }
  return closers.length === 0 ? out : undefined;
}
