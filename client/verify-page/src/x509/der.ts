// DER (X.690), one level at a time. A full X.509 parser would reject certificates that the protocol accepts.

import type { Bytes } from "../bytes.ts";
import { ensure } from "../errors.ts";

export const BOOLEAN = 0x01;
export const INTEGER = 0x02;
export const BIT_STRING = 0x03;
export const OCTET_STRING = 0x04;
export const OID = 0x06;
export const SEQUENCE = 0x30;
export const SET = 0x31;

export interface Value {
  tag: number;
  content: Bytes;
  /** With tag and length. */
  whole: Bytes;
}

/** Consecutive values. */
export function values(bytes: Bytes): Value[] {
  const found: Value[] = [];
  for (let rest = bytes; rest.length > 0;) {
    const [tag = 0, first = 0, second = 0, third = 0] = rest;
    const [head, length] = first < 0x80 ? [2, first] : first === 0x81 ? [3, second] : [4, (second << 8) | third];
    const isShortest = first < 0x80 || (first === 0x81 && length >= 0x80) || (first === 0x82 && length >= 0x100);
    ensure(isShortest && (tag & 0x1f) !== 0x1f && head + length <= rest.length, "malformed DER");
    found.push({ tag, content: rest.subarray(head, head + length), whole: rest.subarray(0, head + length) });
    rest = rest.subarray(head + length);
  }
  return found;
}

/** Reads the fields of the one SEQUENCE that fills `bytes`. */
export class Sequence {
  readonly rest: Value[];

  constructor(bytes: Bytes) {
    this.rest = values(only(bytes, SEQUENCE));
  }

  optional(tag: number): Value | undefined {
    return this.rest[0]?.tag === tag ? this.rest.shift() : undefined;
  }

  next(tag: number): Value {
    const value = this.optional(tag);
    ensure(value !== undefined, "a DER field is missing");
    return value;
  }

  end(): void {
    ensure(this.rest.length === 0, "an unexpected DER field");
  }
}

/** The content of the one value that fills `bytes`. */
export function only(bytes: Bytes, tag: number): Bytes {
  const [value, ...others] = values(bytes);
  ensure(value?.tag === tag && others.length === 0, "an unexpected DER value");
  return value.content;
}

export function wholeBytes({ content }: Value): Bytes {
  ensure(content[0] === 0, "a BIT STRING has unused bits");
  return content.subarray(1);
}

/** DER omits a default of FALSE, but some CAs write it. */
export function boolean(value: Value | undefined): boolean {
  if (!value) return false;
  const [byte] = value.content;
  ensure(value.content.length === 1 && (byte === 0 || byte === 0xff), "a malformed BOOLEAN");
  return byte === 0xff;
}

export function unsigned({ content }: Value): bigint {
  const [first = 0x80, second = 0x80] = content;
  ensure(first < 0x80 && (first > 0 || second >= 0x80), "an INTEGER is negative or not canonical");
  return content.reduce((number, byte) => (number << 8n) | BigInt(byte), 0n);
}
