// Ed25519 by the rules of docs/internals/protocol.md, "Signatures".

import { ed25519 } from "@noble/curves/ed25519.js";
import { bytesToNumberLE } from "@noble/curves/utils.js";
import { sha512 } from "@noble/hashes/sha2.js";

import { type Bytes, concat, digest, equal, fromHex } from "../bytes.ts";
import { ensure, parsed } from "../errors.ts";

const { Point } = ed25519;

/** What precedes the key in its SubjectPublicKeyInfo (RFC 8410). */
export const SPKI_PREFIX = fromHex("302a300506032b6570032100");

export const keyId = (key: Bytes): Bytes => digest(SPKI_PREFIX, key);

/** Requires a canonical point that is not of small order. */
export function checkPoint(bytes: Bytes): Bytes {
  const point = parsed("not a canonical Ed25519 point", () => Point.fromBytes(bytes));
  ensure(!point.isSmallOrder(), "an Ed25519 point of small order");
  return bytes;
}

/**
 * The cofactorless equation of RFC 8032 §5.1.7. The library's `verify` is cofactored, so it accepts signatures that
 * `fairpost verify` rejects.
 */
export function verify(key: Bytes, message: Bytes, signature: Bytes): void {
  ensure(signature.length === 64, "an Ed25519 signature has 64 bytes");
  const [r, s] = [signature.subarray(0, 32), bytesToNumberLE(signature.subarray(32))];
  ensure(s < Point.Fn.ORDER, "the signature's scalar is not reduced");
  const point = parsed("not an Ed25519 key", () => Point.fromBytes(key, true));
  const k = Point.Fn.create(bytesToNumberLE(sha512(concat(r, key, message))));
  const expected = Point.BASE.multiplyUnsafe(s).subtract(point.multiplyUnsafe(k));
  ensure(equal(expected.toBytes(), r), "the signature does not verify");
}

export function verifyStrict(key: Bytes, message: Bytes, signature: Bytes): void {
  checkPoint(signature.subarray(0, 32));
  verify(checkPoint(key), message, signature);
}
