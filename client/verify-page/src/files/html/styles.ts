// Filters declarations and style sheets by the table.

import { ELEMENTS, LIMITS, PATTERNS, SHORTHANDS, SIDES, STYLE_RULES } from "./rules.ts";
import { asciiLowercase, trimAscii } from "./text.ts";

/** What a style sheet of one part can select. */
export interface SelectorTargets {
  elementCount: number;
  /** Each `.class` and `#id`. */
  names: Set<string>;
}

export interface Declaration {
  property: string;
  value: string;
  isImportant: boolean;
}

export function parseDeclarations(css: string): Declaration[] {
  const declarations: Declaration[] = [];
  for (const declaration of asciiLowercase(css.replace(PATTERNS.cssComment, " ")).split(";")) {
    const colon = declaration.indexOf(":");
    const property = trimAscii(declaration.slice(0, Math.max(colon, 0)));
    if (!STYLE_RULES.has(property) && !SHORTHANDS.has(property)) continue;
    const [value = "", priority] = declaration.slice(colon + 1).split("!", 2);
    declarations.push({ property, value, isImportant: priority !== undefined });
  }
  const kept = declarations.slice(0, LIMITS.declarationsPerBlock);
  // What a float is written as must overrule every `display` but `none`, as the float would.
  const isHidden = trimAscii(kept.filter(({ property }) => property === "display").pop()?.value ?? "") === "none";
  const rank = ({ property }: Declaration): number => Number(["float", "position"].includes(property) !== isHidden);
  return kept.sort((a, b) => rank(a) - rank(b));
}

/** Filters the styles of one mail, within the limits that its parts share. */
export class StyleFilter {
  private remainingBytes = LIMITS.styleBytes;
  /** A browser may try each selector on each element. */
  private remainingSelectorMatches = LIMITS.selectorMatches;

  declarations(declarations: Declaration[], mayFloat: boolean): string {
    if (this.remainingBytes <= 0 || this.remainingSelectorMatches <= 0) return "";
    const written = declarations.flatMap((declaration) =>
      longhandTokens(declaration)
        .flatMap(([property, token]) => filterToken(property, token, mayFloat)?.split(";") ?? [])
        .map((one) => (declaration.isImportant ? `${one}!important` : one)),
    );
    const block = written.join(";");
    this.remainingBytes -= block.length;
    return block;
  }

  /** Keeps the rules at the top level, and confines them to `scope`. That drops every at-rule with its content. */
  sheet(css: string, scope: string, targets: SelectorTargets): string {
    let [out, depth, prelude] = ["", 0, ""];
    for (const [, before = "", brace] of css.replace(PATTERNS.cssComment, " ").matchAll(/([^{}]*)([{}]|$)/g)) {
      if (brace === "{") {
        if (depth++ === 0) prelude = before.slice(before.lastIndexOf(";") + 1);
      } else {
        if (depth === 1 && (before || brace) && !prelude.includes("@"))
          out += this.rule(prelude, before, scope, targets);
        depth = Math.max(depth - 1, 0);
      }
    }
    return out;
  }

  private rule(prelude: string, source: string, scope: string, targets: SelectorTargets): string {
    const selectors = prelude.split(",").flatMap((selector) => filterSelector(trimAscii(selector), targets) ?? []);
    const block = selectors.length > 0 ? this.declarations(parseDeclarations(source), false) : "";
    if (block === "") return "";
    this.remainingSelectorMatches -= selectors.length * targets.elementCount;
    if (this.remainingSelectorMatches <= 0) return "";
    return `${selectors.map((selector) => `${scope} ${selector}`).join(",")}{${block}}`;
  }
}

/** Each token of the value with its property. A shorthand for four sides gives one token to each. */
function longhandTokens({ property, value }: Declaration): [property: string, token: string][] {
  const tokens = value.match(PATTERNS.valueToken)?.slice(0, LIMITS.tokensPerValue) ?? [];
  const longhand = SHORTHANDS.get(property);
  if (longhand === undefined) return tokens.map((token) => [property, token]);
  const [top = "", right = top, bottom = top, left = right] = tokens;
  return [top, right, bottom, left].map((token, side) => [longhand.replace("*", SIDES[side] ?? ""), token]);
}

function filterToken(property: string, token: string, mayFloat: boolean): string | undefined {
  const write = (text: string): string | undefined => {
    const rule = STYLE_RULES.get(property)?.find(({ value }) => value.test(text));
    return rule?.[mayFloat ? "write" : "writeInFlow"].replaceAll("@", property).replaceAll("$", text);
  };
  // Attributes and old mails give lengths without a unit.
  return write(token) ?? (/^[0-9.]+$/.test(token) ? write(`${token}px`) : undefined);
}

/** Absent if the selector is not allowed, or names a class or ID that no element has. */
function filterSelector(selector: string, targets: SelectorTargets): string | undefined {
  if (selector === "" || selector.startsWith(">") || selector.endsWith(">")) return undefined;
  const tokens = selector.match(PATTERNS.selectorToken)?.slice(0, LIMITS.tokensPerSelector) ?? [];
  const isName = (token: string): boolean => /^[.#]/.test(token);
  if (tokens.join("") !== selector || tokens.some((token) => isName(token) && !targets.names.has(token)))
    return undefined;
  const written = tokens.map((token) => {
    if (isName(token)) return `${token.charAt(0)}m-${token.slice(1)}`;
    if (/^[:*>]/.test(token)) return token;
    return trimAscii(token) === "" ? " " : typeSelector(asciiLowercase(token));
  });
  return written.join("");
}

/** Selects what the sender wrote with this tag, whatever it has become. */
function typeSelector(tag: string): string {
  if (tag === "div" || tag === "span") return `${tag}:where(:not([class^=t-]))`;
  if (tag === "img") return ":where(img,.t-img)";
  return ELEMENTS.kept.has(tag) ? tag : `:where(.${tagClass(tag)})`;
}

/** The class of an element that is not kept. */
export const tagClass = (tag: string): string => `t-${tag.replace(/[^A-Za-z0-9]/gu, "-")}`;
