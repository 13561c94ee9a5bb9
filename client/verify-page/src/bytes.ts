// Byte strings: comparison, hashing and text encodings.

import { sha256 } from "@noble/hashes/sha2.js";
import { utf8ToBytes } from "@noble/hashes/utils.js";

export { bytesToHex as hex, concatBytes as concat, hexToBytes as fromHex } from "@noble/hashes/utils.js";

export type Bytes = Uint8Array;

export const MIB = 1 << 20;

export const utf8 = (text: string): Bytes => utf8ToBytes(text);

/** One character per byte, so offsets carry over. Only ASCII keeps its value. */
export const ascii = (bytes: Bytes): string => new TextDecoder("latin1").decode(bytes);

/** The text in these bytes, if they are valid in this encoding. */
export function decode(bytes: Bytes, encoding: string): string | undefined {
  try {
    return new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

/** Lexicographic order: negative, zero or positive. */
export function compare(a: Bytes, b: Bytes): number {
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at++) {
    if (a[at] !== b[at]) return (a[at] ?? 0) - (b[at] ?? 0);
  }
  return a.length - b.length;
}

export const equal = (a: Bytes, b: Bytes): boolean => a.length === b.length && compare(a, b) === 0;

/** SHA-256 of the concatenation. */
export function digest(...parts: (Bytes | string)[]): Bytes {
  const hash = sha256.create();
  for (const part of parts) hash.update(typeof part === "string" ? utf8(part) : part);
  return hash.digest();
}

/** The bytes of a string whose characters are all below 256. */
export function fromBinary(text: string): Bytes {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return bytes;
}

/** Base64 with or without padding, if it is that. */
export function fromBase64(text: string): Bytes | undefined {
  try {
    return fromBinary(atob(text));
  } catch (error) {
    if (error instanceof DOMException) return undefined;
    throw error;
  }
}

/** Like `concat`, for more chunks than a call can have arguments. */
export function joined(chunks: Bytes[]): Bytes {
  const all = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const chunk of chunks) {
    all.set(chunk, at);
    at += chunk.length;
  }
  return all;
}
