// Splits style sheets and `style` attributes, and writes what the table passes, within the budgets of a mail.

import { utf8 } from "../../bytes.ts";
import { type Declaration, DROPPED, filterDeclaration } from "./declarations.ts";
import { GeneratedText } from "./generated.ts";
import { mediaHolds } from "./media.ts";
import type { Outline, Target } from "./outline.ts";
import { LIMITS, PATTERNS } from "./rules.ts";
import { filterSelectors, type Selection } from "./selectors.ts";
import { asciiLowercase, trimAscii } from "./text.ts";

/** How many steps through the tree cost as much as one match of a selector, and how many matches one variable does. */
const [STEPS_PER_MATCH, MATCHES_PER_REFERENCE] = [16, 16];

/** The text before a `;`, `{` or `}`, without comments and with single spaces. */
export interface Statement {
  text: string;
  end: string;
}

export function splitCss(css: string): Statement[] {
  const statements: Statement[] = [];
  let pieces: string[] = [];
  for (const piece of [...(css.match(PATTERNS.cssPiece) ?? []), ";"]) {
    if ([";", "{", "}"].includes(piece)) {
      statements.push({ text: trimAscii(pieces.join("")), end: piece });
      pieces = [];
    } else if (!PATTERNS.cssBlank.test(piece)) {
      pieces.push(piece);
    } else if (!pieces.at(-1)?.endsWith(" ")) {
      pieces.push(" ");
    }
  }
  return statements;
}

/** Filters the styles of one mail, within the limits that its parts share. */
export class StyleFilter {
  /** Whether the current part has a declaration that needs the sheet's fixed width. */
  needsSheet = false;
  /** Whether the current part takes a box out of the flow. */
  isPositioned = false;
  /** Mails repeat their declarations many times. */
  private readonly cache = new Map<string, Declaration>();
  private writtenBytes = 0;
  /** A browser may try each selector on each element. */
  private selectorMatches = 0;
  private readonly generated = new GeneratedText();
  /** By how much variables that refer to others can lengthen a value. */
  private variableBytes = 0;

  startPart(outline: Outline): void {
    [this.needsSheet, this.isPositioned] = [outline.hasSplitTable, false];
    this.generated.startPart(outline);
  }

  attribute(statements: Statement[], mayBeColumn: boolean): string {
    let out = "";
    for (const { text, end } of statements.slice(0, LIMITS.declarationsPerBlock)) {
      if (end === "{") break;
      out += this.declaration(text, { count: 1, mayBeColumn });
    }
    return out;
  }

  sheet(css: string, outline: Outline): string {
    // No `<` can end the style element.
    return this.block(splitCss(css).reverse(), outline, undefined, 0).replaceAll("<", "\\3c ");
  }

  private isExhausted(): boolean {
    return (
      this.writtenBytes >= LIMITS.styleBytes ||
      this.selectorMatches >= LIMITS.selectorMatches ||
      this.generated.bytes(1 + Math.floor(this.variableBytes / LIMITS.valueBytes)) >= LIMITS.generatedBytes
    );
  }

  /** Writes the statements up to the end of the current block. The next one is the last of `pending`. */
  private block(pending: Statement[], outline: Outline, scope: Selection | undefined, depth: number): string {
    let [out, declarationCount] = ["", 0];
    for (let statement = pending.pop(); statement; statement = pending.pop()) {
      const { text, end } = statement;
      if (end === "{") {
        const rule = this.rule(text, pending, outline, scope, depth + 1);
        if (rule === undefined) skipBlock(pending);
        else out += rule;
      } else if (PATTERNS.layer.test(text)) {
        out += `${text};`;
      } else if (scope && declarationCount++ < LIMITS.declarationsPerBlock) {
        const css = this.declaration(text, scope.target);
        this.generated.show(css, scope.target.count, outline);
        out += css;
      }
      if (end === "}" && depth > 0) break;
    }
    return out;
  }

  /** Absent if the rule is dropped, and its block is still to be read. */
  private rule(
    prelude: string,
    pending: Statement[],
    outline: Outline,
    scope: Selection | undefined,
    depth: number,
  ): string | undefined {
    if (depth > LIMITS.nestedRules || this.isExhausted()) return undefined;
    const [, atRule, condition = ""] = /^@(media|supports)(.*)/s.exec(asciiLowercase(prelude)) ?? [];
    if (atRule) {
      const holds = atRule === "media" ? mediaHolds(condition) : !trimAscii(condition).startsWith("not");
      return holds ? this.block(pending, outline, scope, depth) : undefined;
    }
    if (PATTERNS.layer.test(prelude)) return `${prelude}{${this.block(pending, outline, scope, depth)}}`;
    const selection = filterSelectors(prelude, outline, scope?.steps);
    const { selectors, target, steps } = selection;
    if (selectors.length === 0) return undefined;
    const block = this.block(pending, outline, selection, depth);
    if (block === "") return "";
    const elements = outline.targets.get("*")?.count ?? 0;
    this.selectorMatches +=
      selectors.length * elements + Math.min(target.count, elements) * Math.floor(steps / STEPS_PER_MATCH);
    return this.isExhausted() ? "" : `${selectors.join(",")}{${block}}`;
  }

  private declaration(source: string, target: Target): string {
    if (source === "" || this.isExhausted()) return "";
    const { css, flow, references } = this.cache.get(source) ?? this.filterNew(source);
    this.needsSheet ||= flow === "never" || (flow === "alone" && target.mayBeColumn);
    this.isPositioned ||= css.startsWith("position:var(");
    this.writtenBytes += utf8(css).length;
    this.selectorMatches += references * MATCHES_PER_REFERENCE * target.count;
    return this.isExhausted() ? "" : css;
  }

  private filterNew(source: string): Declaration {
    let declaration = filterDeclaration(source);
    if (source.startsWith("--") && declaration.references > 0) {
      const longestValue = this.variableBytes + LIMITS.valueBytes;
      const expanded = longestValue * declaration.references + utf8(source).length;
      if (expanded <= LIMITS.variableBytes) this.variableBytes = expanded - LIMITS.valueBytes;
      else declaration = DROPPED;
    }
    this.generated.define(declaration.css);
    this.cache.set(source, declaration);
    return declaration;
  }
}

function skipBlock(pending: Statement[]): void {
  for (let depth = 1; depth > 0 && pending.length > 0;) {
    const end = pending.pop()?.end;
    depth += Number(end === "{") - Number(end === "}");
  }
}
