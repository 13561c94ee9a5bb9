// The table client/mime/letter/rules.json, with its patterns compiled.

import table from "../../../../mime/letter/rules.json" with { type: "json" };

export const SIDES = ["top", "right", "bottom", "left"];
export const LIMITS = table.limits;

function mapValues<K extends string, A, B>(record: Record<K, A>, convert: (value: A) => B): Record<K, B> {
  return Object.fromEntries(Object.entries<A>(record).map(([key, value]) => [key, convert(value)])) as Record<K, B>;
}

const toMap = <T>(record: Record<string, T>): Map<string, T> => new Map(Object.entries(record));

function wholeValue(pattern: string): RegExp {
  const expanded = Object.entries(table.values).reduce((text, [name, by]) => text.replaceAll(name, by), pattern);
  return new RegExp(`^(?:${expanded})$`, "i");
}

export const ELEMENTS = mapValues(table.elements, (tags) => new Set(tags.split(" ")));
/** A pattern with an anchor is for `test`, and the others are for searches. */
export const PATTERNS = mapValues(table.patterns, (source) => new RegExp(source, source.startsWith("^") ? "i" : "gi"));
export const ATTRIBUTES_AS_STYLES = toMap(table.attributesAsStyles);
export const SHORTHANDS = toMap(table.shorthands);

/** The Unicode character for each character of a font that draws symbols. */
export type SymbolFont = Map<string, string>;
export const SYMBOL_FONTS = toMap<SymbolFont>(mapValues(table.symbolFonts, toMap<string>));

const ATTRIBUTES = toMap(mapValues(table.attributes, wholeValue));
export const allowsAttribute = (name: string, value: string): boolean => ATTRIBUTES.get(name)?.test(value) ?? false;

export const STYLE_RULES = new Map<string, { value: RegExp; write: string; writeInFlow: string }[]>();
for (const { properties, value, write, writeInFlow = write } of table.styles) {
  const names = properties.split(" ").flatMap((property) => SIDES.map((side) => property.replace("*", side)));
  for (const name of new Set(names)) {
    STYLE_RULES.set(name, [...(STYLE_RULES.get(name) ?? []), { value: wholeValue(value), write, writeInFlow }]);
  }
}
