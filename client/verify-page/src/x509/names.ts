// Distinguished names: compared for name constraints, and shown to people.

import { type Bytes, decode, hex } from "../bytes.ts";
import { ensure, Invalid } from "../errors.ts";
import * as der from "./der.ts";

interface Attribute {
  oid: string;
  value: der.Value;
}

export const lowerAscii = (text: string): string => text.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

/** Whether `name` begins with `subtree` (RFC 5280 §4.2.1.10). */
export function isWithin(name: Bytes, subtree: Bytes): boolean {
  const own = comparable(name);
  return comparable(subtree).every((set, place) => set === own[place]);
}

/** The values of a name, most specific first. */
export function displayName(name: Bytes): string {
  try {
    const attributes = sets(name).reverse().flat();
    return attributes.map(({ value }) => text(value) ?? `#${hex(value.whole)}`).join(", ");
  } catch (error) {
    // A malformed name is no reason to reject a certificate.
    if (error instanceof Invalid) return `#${hex(name)}`;
    throw error;
  }
}

/** The first value of the attribute with this OID, in hexadecimal. */
export function attribute(name: Bytes, wanted: string): string | undefined {
  try {
    const found = sets(name)
      .flat()
      .find(({ oid }) => oid === wanted);
    return found && text(found.value);
  } catch (error) {
    if (error instanceof Invalid) return undefined;
    throw error;
  }
}

function comparable(name: Bytes): string[] {
  const normal = ({ oid, value }: Attribute): string => {
    const words = text(value)?.split(/[ \t\n\f\r]/);
    return words ? `${oid} ${lowerAscii(words.filter(Boolean).join(" "))}` : `${oid}#${hex(value.whole)}`;
  };
  return sets(name).map((set) => JSON.stringify(set.map(normal).sort()));
}

function sets(name: Bytes): Attribute[][] {
  return new der.Sequence(name).rest.map((set) =>
    der.values(der.only(set.whole, der.SET)).map(({ whole }) => {
      const fields = new der.Sequence(whole);
      const oid = hex(fields.next(der.OID).content);
      const [value, ...others] = fields.rest;
      ensure(value !== undefined && others.length === 0, "an attribute must have one value");
      return { oid, value };
    }),
  );
}

function text({ tag, content }: der.Value): string | undefined {
  if ([0x0c, 0x12, 0x13, 0x16, 0x1a].includes(tag)) return decode(content, "utf-8");
  // CAs write TeletexString in Latin-1.
  if (tag === 0x14) return String.fromCharCode(...content);
  if (tag === 0x1e) return decode(content, "utf-16be");
  if (tag !== 0x1c || content.length % 4 !== 0) return undefined;
  const view = new DataView(content.buffer, content.byteOffset, content.length);
  const points = Array.from({ length: content.length / 4 }, (_, place) => view.getUint32(4 * place));
  const isScalar = (point: number): boolean => point < 0xd800 || (point > 0xdfff && point <= 0x10ffff);
  return points.every(isScalar) ? String.fromCodePoint(...points) : undefined;
}
