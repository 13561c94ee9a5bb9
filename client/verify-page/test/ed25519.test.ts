import assert from "node:assert/strict";
import { test } from "node:test";

import { ed25519, ED25519_TORSION_SUBGROUP } from "@noble/curves/ed25519.js";
import { bytesToNumberLE, numberToBytesLE } from "@noble/curves/utils.js";
import { sha512 } from "@noble/hashes/sha2.js";

import { concat, utf8 } from "../src/bytes.ts";
import { verifyStrict } from "../src/crypto/ed25519.ts";
import { Invalid } from "../src/errors.ts";

// No vector has such a signature. With one, a party could make a proof that only some judges accept.
test("rejects what only cofactored verification accepts", () => {
  const { Point } = ed25519;
  const [secret, nonce, message] = [5n, 7n, utf8("receipt")];
  const key = Point.BASE.multiply(secret).toBytes();
  const sign = (offset: typeof Point.ZERO): Uint8Array => {
    const r = Point.BASE.multiply(nonce).add(offset).toBytes();
    const k = bytesToNumberLE(sha512(concat(r, key, message)));
    return concat(r, numberToBytesLE(Point.Fn.create(nonce + k * secret), 32));
  };
  verifyStrict(key, message, sign(Point.ZERO));
  const mixed = sign(Point.fromHex(ED25519_TORSION_SUBGROUP[1] ?? ""));
  assert.ok(ed25519.verify(mixed, message, key));
  assert.throws(() => {
    verifyStrict(key, message, mixed);
  }, Invalid);
});
