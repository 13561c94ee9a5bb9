// The lock that a token opens: Boneh-Franklin encryption of the file key (docs/internals/protocol.md, "Token and
// lock").

import { bls12_381 as bls } from "@noble/curves/bls12-381.js";
import { bytesToNumberBE, numberToBytesBE } from "@noble/curves/utils.js";

import { type Bytes, digest } from "../bytes.ts";
import { ensure } from "../errors.ts";
import { type G1, parseG1, type Token } from "./token.ts";

export interface Lock {
  digest: Bytes;
  u: G1;
  v: Bytes;
  w: Bytes;
}

export function parseLock(bytes: Bytes): Lock {
  ensure(bytes.length === 80, "a lock has 80 bytes");
  return { digest: digest(bytes), u: parseG1(bytes.subarray(0, 48)), v: bytes.subarray(48, 64), w: bytes.subarray(64) };
}

/** The file key, if the token opens the lock. */
export function unlock({ u, v, w }: Lock, token: Token): Bytes | undefined {
  const { c0, c1 } = bls.pairing(u, token);
  const coefficients = [c1.c2, c1.c1, c1.c0, c0.c2, c0.c1, c0.c0].flatMap((pair) => [pair.c1, pair.c0]);
  const sigma = xor(v, digest("IBE-H2", ...coefficients.map((number) => numberToBytesBE(number, 48))));
  const key = xor(w, digest("IBE-H4", sigma));
  const r = h3(sigma, key);
  return r !== undefined && bls.G1.Point.BASE.multiplyUnsafe(r).equals(u) ? key : undefined;
}

function h3(sigma: Bytes, key: Bytes): bigint | undefined {
  const seed = digest("IBE-H3", sigma, key);
  for (let round = 1; round < 0xffff; round++) {
    const hash = digest(Uint8Array.of(round & 0xff, round >> 8), seed);
    const r = bytesToNumberBE(hash.map((byte, at) => (at === 0 ? byte >> 1 : byte)));
    if (0n < r && r < bls.fields.Fr.ORDER) return r;
  }
  return undefined;
}

const xor = (bytes: Bytes, mask: Bytes): Bytes => Uint8Array.from(bytes, (byte, at) => byte ^ (mask[at] ?? 0));
