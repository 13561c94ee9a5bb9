// Notices a PDF that was changed after it was sealed. The seal's signature and signer are left to PDF readers, so this
// can refute a seal but never confirm one.

import { ascii, type Bytes, digest, hex } from "../bytes.ts";
import type { Seal } from "../report.ts";

/** The signed attributes of CMS: the content type "data", and a SHA-256 message digest. */
const SIGNS_DATA = "06092a864886f70d010903310b06092a864886f70d010701";
const MESSAGE_DIGEST = /06092a864886f70d01090431220420(.{64})/;
const MAX_DIGITS = 1 << 20;

const isSpace = (byte: number): boolean => [9, 10, 12, 13, 32].includes(byte);

/** `ranges` are the document's ByteRange entries. The one that ends first belongs to the first signature. */
export function sealOf(file: Bytes, ranges: number[][]): Seal {
  const end = ([, , start = 0, length = 0]: number[]): number => start + length;
  const [first] = [...ranges].sort((a, b) => end(a) - end(b));
  if (!first) return "none";
  const pdf = file.subarray(file.findIndex((byte) => !isSpace(byte)));
  const [begin, gap = 0, start = 0] = first;
  if (begin !== 0 || end(first) > pdf.length || start - gap > MAX_DIGITS) return "broken";
  const signature = ascii(pdf.subarray(gap, start)).toLowerCase();
  if (!/^<[0-9a-f]*>$/.test(signature)) return "broken";
  const signed = signature.includes(SIGNS_DATA) ? MESSAGE_DIGEST.exec(signature)?.[1] : undefined;
  if (signed === undefined) return "unchecked";
  const isSame = hex(digest(pdf.subarray(0, gap), pdf.subarray(start, end(first)))) === signed;
  return isSame && pdf.subarray(end(first)).every(isSpace) ? "unchecked" : "broken";
}
