// The name of a CA's operator (docs/internals/protocol.md, "Operator IDs").

import { ascii } from "../bytes.ts";
import type { Certificate } from "./certificate.ts";

/** The prefix of Fairpost's OIDs, in hexadecimal. */
export const ARC = "2a864886f71401be40937a997682c94781b679818d7782944586aef96281f9f71d";
const IA5_STRING = 0x16;
const LABEL = /^(?!-)[a-z0-9-]{0,62}[a-z0-9]$/;

/** Absent if the extension is missing or malformed. */
export function operatorOf(anchor: Certificate): string | undefined {
  const value = anchor.extensions.get(`${ARC}03`);
  if (!value) return undefined;
  const text = ascii(value.subarray(value[1] === 0x81 ? 3 : 2));
  const head = text.length < 0x80 ? [IA5_STRING, text.length] : [IA5_STRING, 0x81, text.length];
  const isDer = head.every((byte, place) => value[place] === byte);
  return isDer && text.length <= 253 && text.split(".").every((label) => LABEL.test(label)) ? text : undefined;
}
