// Finds the plain ways in which CSS changes a text's meaning. It applies no cascade, so its results are only hints:
// the page remarks on every HTML text that styling may have changed it.

import type { Mark } from "../report.ts";

/** The properties whose value can appear as text. */
const TEXT_PROPERTIES = /^(content|quotes|(additive-)?symbols|prefix|suffix|list-style(-type)?|text-overflow)$/i;

export function markOfStyle(declarations: string): Mark | undefined {
  if (/display\s*:\s*none|visibility\s*:\s*hidden|opacity\s*:\s*0(?![.\d])/i.test(declarations)) return "hidden";
  if (/text-decoration(-line)?\s*:[^;:]*line-through/i.test(declarations)) return "struck";
  return /(bidi|isolate)-override/i.test(declarations) ? "reordered" : undefined;
}

/** Each selector of the rules that hide, strike out or reverse text. */
export function* markedSelectors(sheet: string): Generator<[string, Mark]> {
  for (const rule of sheet.split("}")) {
    const [declarations = "", selectors = ""] = rule.split("{").reverse();
    const mark = markOfStyle(declarations);
    if (mark) for (const selector of selectors.split(",")) yield [selector.trim(), mark];
  }
}

/** The declarations with which CSS writes text of its own. */
export function generatedTexts(css: string): string[] {
  const declarations = css.matchAll(/(?:^|[;{/])\s*([\w-]+)\s*:((?:"[^"\n]*"|'[^'\n]*'|[^;{}]){1,1000})/g);
  return [...declarations]
    .filter(([, property = "", value = ""]) => TEXT_PROPERTIES.test(property) && /["'(]\s*[^\s"']/.test(value))
    .map(([, property = "", value = ""]) => `${property}: ${value.trim()}`);
}
