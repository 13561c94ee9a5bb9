// Canonical CBOR (RFC 8949 §4.2.1). The caller asks for each item in the format's order, so input controls neither
// recursion nor allocation.

import { type Bytes, concat, decode } from "../bytes.ts";
import { ensure } from "../errors.ts";

export const MAJOR = { unsigned: 0, negative: 1, bytes: 2, text: 3, array: 4, map: 5, tag: 6 };
export const MAX_U32 = 0xffff_ffff;
/** The end of the year 9999. */
export const MAX_MILLIS = 253_402_300_799_999;

export class Reader {
  private at = 0;
  private readonly input: Bytes;

  constructor(input: Bytes) {
    this.input = input;
  }

  isAt(major: number): boolean {
    return (this.input[this.at] ?? 0xff) >> 5 === major;
  }

  /** The value of the next head, which must be of this major type and in its shortest form. */
  head(major: number): bigint {
    const [first = 0] = this.take(1);
    const info = first & 0x1f;
    ensure(first >> 5 === major && info < 28, `unexpected CBOR item at byte ${this.at - 1}`);
    if (info < 24) return BigInt(info);
    const width = 1 << (info - 24);
    const value = this.take(width).reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
    ensure(value >= (width === 1 ? 24n : 1n << BigInt(4 * width)), "CBOR that is not canonical");
    return value;
  }

  u64(): bigint {
    return this.head(MAJOR.unsigned);
  }

  uint(least: number, most: number): number {
    return this.bounded(MAJOR.unsigned, least, most);
  }

  /** Requires this integer, usually a map's next key. */
  key(key: number): this {
    const [major, value] = key < 0 ? [MAJOR.negative, -1 - key] : [MAJOR.unsigned, key];
    this.bounded(major, value, value);
    return this;
  }

  bytes(least = 0, most = MAX_U32): Bytes {
    return this.take(this.bounded(MAJOR.bytes, least, most));
  }

  digest(): Bytes {
    return this.bytes(32, 32);
  }

  text(least: number, most: number): string {
    const text = decode(this.take(this.bounded(MAJOR.text, least, most)), "utf-8");
    ensure(text !== undefined, "text that is not UTF-8");
    return text;
  }

  literal(expected: string): this {
    ensure(this.text(0, 128) === expected, `expected ${expected}`);
    return this;
  }

  orNull<T>(read: () => T): T | undefined {
    if (this.input[this.at] !== 0xf6) return read();
    this.at++;
    return undefined;
  }

  list<T>(least: number, most: number, read: () => T): T[] {
    return Array.from({ length: this.bounded(MAJOR.array, least, most) }, read);
  }

  tuple(length: number): this {
    this.bounded(MAJOR.array, length, length);
    return this;
  }

  map(length: number): this {
    this.bounded(MAJOR.map, length, length);
    return this;
  }

  /** The head of a map whose key 0 names its format. */
  record(length: number, format: string): this {
    return this.map(length).key(0).literal(format);
  }

  end(): void {
    ensure(this.at === this.input.length, "trailing bytes");
  }

  private bounded(major: number, least: number, most: number): number {
    const at = this.at;
    const value = this.head(major);
    ensure(value >= least && value <= most, `unexpected number or length ${value} at byte ${at}`);
    return Number(value);
  }

  private take(length: number): Bytes {
    ensure(length <= this.input.length - this.at, "the data is truncated");
    return this.input.subarray(this.at, (this.at += length));
  }
}

/** Parses bytes that hold exactly one item. */
export function parse<T>(bytes: Bytes, read: (reader: Reader) => T): T {
  const reader = new Reader(bytes);
  const value = read(reader);
  reader.end();
  return value;
}

/** Encodes a byte string of less than 64 KiB. */
export function byteString(bytes: Bytes): Bytes {
  const { length } = bytes;
  const head = length < 24 ? [0x40 + length] : length < 0x100 ? [0x58, length] : [0x59, length >> 8, length & 0xff];
  return concat(Uint8Array.from(head), bytes);
}
