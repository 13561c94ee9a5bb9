// Tokens: the cluster's BLS12-381 signatures, with keys in G1.

import { bls12_381 as bls } from "@noble/curves/bls12-381.js";

import { type Bytes, concat, equal, utf8 } from "../bytes.ts";
import { ensure, parsed } from "../errors.ts";

export type G1 = typeof bls.G1.Point.BASE;
export type Token = typeof bls.G2.Point.BASE;

const CIPHERSUITE = "BLS_SIG_BLS12381G2_XMD:SHA-256_SSWU_RO_NUL_";

/** The library checks curve and subgroup. Encoding again rules out uncompressed and unreduced forms. */
function parsePoint<P extends G1 | Token>(bytes: Bytes, group: { fromBytes(bytes: Bytes): P }): P {
  const point = parsed("not a point of the BLS12-381 subgroup", () => group.fromBytes(bytes));
  ensure(!point.is0() && equal(point.toBytes(), bytes), "the identity, or a point that is not canonical");
  return point;
}

export const parseG1 = (bytes: Bytes): G1 => parsePoint(bytes, bls.G1.Point);
export const parseToken = (bytes: Bytes): Token => parsePoint(bytes, bls.G2.Point);

export function verifyToken(key: G1, message: Bytes, token: Token): void {
  const hashed = bls.longSignatures.hash(message, CIPHERSUITE);
  ensure(bls.longSignatures.verify(token, hashed, key), "the token is not the cluster's signature on this");
}

const message = (domain: string, ...fields: Bytes[]): Bytes =>
  concat(Uint8Array.of(domain.length), utf8(domain), ...fields);

export const verdictMessage = (cluster: Bytes, verdict: number, exchange: Bytes): Bytes =>
  message("fairpost/verdict/v1", cluster, Uint8Array.of(verdict), exchange);
export const genesisMessage = (cluster: Bytes): Bytes => message("fairpost/genesis-token/v1", cluster);
export const viewMessage = (cluster: Bytes, view: Bytes): Bytes => message("fairpost/view/v1", cluster, view);
