// The styles that an unstyled text keeps, because its meaning depends on them. None of them can hide a word.
//
// This is not a browser's cascade. The recipient's page applies the same rules, so that the two agree on any input:
// see client/mime/src/mail_viewer/html/unstyled/styles.rs.

export interface TextStyle {
  isStruck?: boolean;
  isPreformatted?: boolean;
  isBlock?: boolean;
  /** One of `LIST_STYLES`, or a label in quotation marks. */
  listStyle?: string;
}

const LIST_STYLES = words(`none disc circle square decimal decimal-leading-zero lower-alpha lower-latin upper-alpha
  upper-latin lower-roman upper-roman lower-greek`);
const LIST_STYLES_BY_TYPE = new Map([
  ["1", "decimal"],
  ["a", "lower-alpha"],
  ["A", "upper-alpha"],
  ["i", "lower-roman"],
  ["I", "upper-roman"],
]);
/** Each item of a list repeats the label, so it must be short. */
const QUOTED_LABEL = /^(["']).{0,16}\1$/su;
/** No standard element has a longer name. */
const MAX_TAG = 16;
/** How many `ol` a selector may have before its tag. */
const MAX_LIST_LEVEL = 3;
const BLOCK_DISPLAYS = words("block flex grid list-item table table-cell table-row");

function words(text: string): string[] {
  return text.split(/[ \t\n\f\r]+/).filter(Boolean);
}

export class StyleRules {
  private readonly stylesBySelector = new Map<string, TextStyle>();

  addSheet(sheet: string): void {
    for (const rule of sheet.split("}")) {
      const [declarations = "", prelude = ""] = rule.split("{").reverse();
      const style = parseDeclarations(declarations);
      const selectors = prelude.split(/\*\/|<!-{2}/).pop() ?? "";
      for (const selector of selectors.split(",").map((one) => words(one).join(" ")))
        this.stylesBySelector.set(selector, { ...this.stylesBySelector.get(selector), ...style });
    }
  }

  /** Only selectors of the forms `tag`, `ol ol tag`, `.class`, `tag.class` and `#id` apply. */
  styleOf(tag: string, orderedListLevel: number, attribute: (name: string) => string | undefined): TextStyle {
    const id = attribute("id");
    const classes = words(attribute("class") ?? "").map((name) => `.${name}`);
    const qualified = tag.length <= MAX_TAG ? classes.map((name) => tag + name) : [];
    const length = Math.min(orderedListLevel, MAX_LIST_LEVEL) + 1;
    const nested = Array.from({ length }, (_, level) => "ol ".repeat(level) + tag);
    const style: TextStyle = {};
    if (tag === "ol" || tag === "li") style.listStyle = LIST_STYLES_BY_TYPE.get(attribute("type") ?? "");
    for (const selector of [...nested, ...classes, ...qualified, ...(id ? [`#${id}`] : [])])
      Object.assign(style, this.stylesBySelector.get(selector));
    return Object.assign(style, parseDeclarations(attribute("style") ?? ""));
  }
}

function parseDeclarations(declarations: string): TextStyle {
  const style: TextStyle = {};
  for (const declaration of declarations.split(";")) {
    const [name = "", rest = ""] = declaration.split(/[:!]/, 2).map((part) => words(part).join(" "));
    const [property, keywords] = [name.toLowerCase(), words(rest.toLowerCase())];
    if (/^text-decoration(-line)?$/.test(property)) style.isStruck = keywords.includes("line-through");
    if (property === "white-space") style.isPreformatted = keywords.some((keyword) => keyword.startsWith("pre"));
    if (property === "display") style.isBlock = keywords.some((keyword) => BLOCK_DISPLAYS.includes(keyword));
    if (/^list-style(-type)?$/.test(property)) {
      const listStyle = QUOTED_LABEL.test(rest) ? rest : keywords.find((keyword) => LIST_STYLES.includes(keyword));
      if (listStyle) style.listStyle = listStyle;
    }
  }
  return style;
}

const LATIN = "abcdefghijklmnopqrstuvwxyz";
const GREEK = "αβγδεζηθικλμνξοπρστυφχψω";
const ROMAN_DIGITS = { m: 1000, cm: 900, d: 500, cd: 400, c: 100, xc: 90, l: 50, xl: 40, x: 10, ix: 9, v: 5, iv: 4 };

/** A letter refers to its clauses by their labels, so these are the ones that a browser shows. */
export function listLabel(listStyle: string, number: number): string {
  if (QUOTED_LABEL.test(listStyle)) return listStyle.slice(1, -1).trim();
  if (listStyle === "none") return "";
  if (/^(disc|circle|square)$/.test(listStyle)) return "•";
  if (number <= 0 || number >= 4000 || listStyle === "decimal") return `${number}.`;
  if (listStyle === "decimal-leading-zero") return `${String(number).padStart(2, "0")}.`;
  const label = listStyle.endsWith("roman")
    ? roman(number)
    : alphabetic(number, listStyle.endsWith("greek") ? GREEK : LATIN);
  return `${listStyle.startsWith("upper") ? label.toUpperCase() : label}.`;
}

function alphabetic(number: number, alphabet: string): string {
  if (number === 0) return "";
  return (
    alphabetic(Math.floor((number - 1) / alphabet.length), alphabet) + alphabet.charAt((number - 1) % alphabet.length)
  );
}

function roman(number: number): string {
  const digit = Object.entries(ROMAN_DIGITS).find(([, value]) => value <= number);
  return digit ? digit[0] + roman(number - digit[1]) : "i".repeat(number);
}
