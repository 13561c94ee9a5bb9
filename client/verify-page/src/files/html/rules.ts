// The table client/mime/letter/rules.json, with its patterns compiled.

import table from "../../../../mime/letter/rules.json" with { type: "json" };

export const { background: BACKGROUND, blankPictures: BLANK_PICTURES, limits: LIMITS, screen: SCREEN } = table;

function mapValues<K extends string, A, B>(record: Record<K, A>, convert: (value: A) => B): Record<K, B> {
  return Object.fromEntries(Object.entries<A>(record).map(([key, value]) => [key, convert(value)])) as Record<K, B>;
}

const toMap = <T>(record: Record<string, T>): Map<string, T> => new Map(Object.entries(record));

/** A pattern with an anchor is for `test` and `exec`, and the others are for searches. */
function compile(source: string): RegExp {
  const expanded = Object.entries(table.fragments).reduce(
    (text, [name, by]) => text.split(`{${name}}`).join(by),
    source,
  );
  return new RegExp(expanded, source.startsWith("^") ? "is" : "gis");
}

export const ELEMENTS = mapValues(table.elements, (tags) => new Set(tags.split(" ")));
export const PATTERNS = mapValues(table.patterns, compile);
export const STYLE_RULES = table.styles.map(({ match, write }) => ({ pattern: compile(`^(?:${match})$`), write }));
/** The style sheet that precedes the sender's in each shadow root. */
export const SHEET_STYLE = `@layer{${table.sheetStyle.map(({ css }) => css).join("")}}`;

/** The Unicode character for each character of a font that draws symbols. */
export type SymbolFont = Map<string, string>;
export const SYMBOL_FONTS = toMap<SymbolFont>(mapValues(table.symbolFonts, toMap<string>));

/** The markup of a letter, from that of its sheet and of the unseen copy that measures it. */
export function frameMarkup(isFlowing: boolean, ruler: string, sheet: string): string {
  const [start, beforeRuler, beforeSheet, end] = table.frame;
  return [start, isFlowing ? " flowing" : "", beforeRuler, ruler, beforeSheet, sheet, end].join("");
}
