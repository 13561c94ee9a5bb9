// Passes or drops selectors, and estimates what a browser spends on them.

import type { Outline, Target } from "./outline.ts";
import { ELEMENTS, LIMITS, PATTERNS } from "./rules.ts";
import { asciiLowercase, trimAscii } from "./text.ts";

/** Far above any budget, and small enough that JavaScript's numbers stay exact. */
const MAX_STEPS = 2 ** 30;

/** The kept selectors of a rule. */
export interface Selection {
  selectors: string[];
  target: Target;
  /** How many other elements a browser may visit to match one, apart from one walk up the tree. */
  steps: number;
}

/** `parentSteps` are those of the rule in which this one is nested. */
export function filterSelectors(prelude: string, outline: Outline, parentSteps: number | undefined): Selection {
  const selection: Selection = { selectors: [], target: { count: 0, mayBeColumn: false }, steps: 0 };
  const tokens = prelude.match(PATTERNS.selectorToken) ?? [];
  if (tokens.join("") !== prelude) return selection;
  const selectors: string[][] = [[]];
  let depth = 0;
  for (const token of tokens) {
    depth += nesting(token);
    if (depth === 0 && trimAscii(token) === ",") selectors.push([]);
    else selectors.at(-1)?.push(token);
  }
  const nestedSteps = parentSteps === undefined ? 1 : Math.min(parentSteps * outline.depth, MAX_STEPS);
  for (const { selector, target, steps } of selectors.flatMap((one) => filterSelector(one, outline) ?? [])) {
    selection.selectors.push(selector);
    selection.target.count += target.count;
    selection.target.mayBeColumn ||= target.mayBeColumn;
    selection.steps = Math.min(selection.steps + steps * nestedSteps, MAX_STEPS);
  }
  return selection;
}

const nesting = (token: string): number => Number(token.startsWith(":") && token.endsWith("(")) - Number(token === ")");

/** Absent if the selector has a state, such as `:hover`, or a name that no element has. */
function filterSelector(
  tokens: string[],
  outline: Outline,
): { selector: string; target: Target; steps: number } | undefined {
  const everything = outline.targets.get("*");
  const isTooComplex = tokens.length > LIMITS.tokensPerSelector || tokens.filter((token) => token === "&").length > 1;
  if (!everything || tokens.length === 0 || isTooComplex) return undefined;
  let [selector, target, steps, depth] = ["", everything, 1, 0];
  for (const token of tokens) {
    depth += nesting(token);
    if (depth < 0) return undefined;
    let [written, reach] = [token, 1];
    const [sign, lowercase] = [trimAscii(token), asciiLowercase(token)];
    if (["", ">", "+", "~"].includes(sign)) {
      if (depth === 0) target = everything;
      if (sign === "~") reach = outline.breadth;
      else if (sign === "" && depth > 0) reach = outline.depth;
    } else if (token.startsWith(":")) {
      if (!PATTERNS.selectorPseudo.test(token)) return undefined;
      if (lowercase === ":root") written = "[x-root]";
      if (lowercase === ":has(") reach = outline.depth + outline.breadth;
    } else if (!/^[,*&)[]/.test(sign)) {
      const isTag = !/^[.#]/.test(token);
      const name = isTag ? lowercase : token;
      // A name in brackets may be negated, and one with an escape is spelled otherwise in the document.
      if (depth === 0 && !name.includes("\\")) {
        const named = outline.targets.get(name);
        if (!named) return undefined;
        target = { count: Math.min(target.count, named.count), mayBeColumn: target.mayBeColumn && named.mayBeColumn };
      }
      if (isTag) written = name === "img" ? ":is(img,m-img)" : writtenTag(name);
    }
    selector += written;
    steps = Math.min(steps * reach, MAX_STEPS);
  }
  return depth === 0 ? { selector, target, steps } : undefined;
}

/** An element that is not kept gets a name that means nothing to a browser. */
export const writtenTag = (tag: string): string =>
  ELEMENTS.kept.has(tag) ? tag : `m-${tag.replace(/[^A-Za-z0-9]/gu, "-")}`;
