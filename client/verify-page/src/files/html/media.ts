// Answers media queries for the one screen that every reader is taken to have.

import { PATTERNS, SCREEN } from "./rules.ts";
import { asciiLowercase } from "./text.ts";

const PIXELS_PER_EM = 16;

export const mediaHolds = (queries: string): boolean => asciiLowercase(queries).split(",").some(queryHolds);

function queryHolds(query: string): boolean {
  const terms = query.match(PATTERNS.mediaTerm) ?? [];
  if (terms[0] === "not") return !terms.slice(1).every(termHolds);
  let holds = true;
  for (const term of terms) {
    if (term === "or" && holds) return true;
    holds = term === "or" || (holds && termHolds(term));
  }
  return holds;
}

const termHolds = (term: string): boolean => PATTERNS.mediaTrue.test(term) || sizeHolds(term);

/** For a term such as `(min-width: 40em)` or `(400px < width <= 700px)`. */
function sizeHolds(term: string): boolean {
  const groups = PATTERNS.mediaSize.exec(term);
  if (!groups) return false;
  const [, left, leftUnit, leftSign = "", bound, side, sign = "", right, rightUnit] = groups;
  const size = side === "width" ? SCREEN.width : SCREEN.height;
  const pixels = (number = "", unit = ""): number => Number(number) * (unit.endsWith("em") ? PIXELS_PER_EM : 1);
  const rightSign = bound === "min-" ? ">=" : bound === "max-" ? "<=" : sign;
  return compare(pixels(left, leftUnit), leftSign, size) && compare(size, rightSign, pixels(right, rightUnit));
}

/** True without a sign. */
const compare = (left: number, sign: string, right: number): boolean =>
  sign === "" || (left === right ? /[:=]$/.test(sign) : sign.startsWith(left < right ? "<" : ">"));
