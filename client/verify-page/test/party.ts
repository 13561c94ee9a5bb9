// What a party does before it gives a CMP2 proof to a judge: it takes the lock out of its own copy (HPKE, RFC 9180).

import { chacha20poly1305 } from "@noble/ciphers/chacha.js";
import { x25519 } from "@noble/curves/ed25519.js";
import { expand, extract } from "@noble/hashes/hkdf.js";
import { sha256 } from "@noble/hashes/sha2.js";

import { ascii, type Bytes, concat, fromHex, utf8 } from "../src/bytes.ts";
import { Invalid } from "../src/errors.ts";
import type { AgeFile } from "../src/protocol/sealed.ts";

const KEM = concat(utf8("HPKE-v1KEM"), fromHex("0020"));
const SUITE = concat(utf8("HPKE-v1HPKE"), fromHex("002000010003"));
const NONE = new Uint8Array();

const labeledExtract = (suite: Bytes, salt: Bytes, label: string, input: Bytes): Bytes =>
  extract(sha256, concat(suite, utf8(label), input), salt);
const labeledExpand = (suite: Bytes, key: Bytes, label: string, info: Bytes, length: number): Bytes =>
  expand(sha256, key, concat(Uint8Array.of(0, length), suite, utf8(label), info), length);

export function disclose({ header }: AgeFile, exchange: Bytes, secretKey: Bytes): Bytes {
  const copies = Buffer.from(ascii(header).split("\n").slice(2, -1).join(""), "base64");
  const info = labeledExtract(SUITE, NONE, "info_hash", concat(utf8("fairpost/cmp2/v1"), exchange));
  const context = concat(Uint8Array.of(0), labeledExtract(SUITE, NONE, "psk_id_hash", NONE), info);
  for (const copy of [copies.subarray(0, 128), copies.subarray(128)]) {
    const ephemeral = copy.subarray(0, 32);
    const prk = labeledExtract(KEM, NONE, "eae_prk", x25519.getSharedSecret(secretKey, ephemeral));
    const shared = labeledExpand(KEM, prk, "shared_secret", concat(ephemeral, x25519.getPublicKey(secretKey)), 32);
    const secret = labeledExtract(SUITE, shared, "secret", NONE);
    const key = labeledExpand(SUITE, secret, "key", context, 32);
    try {
      return chacha20poly1305(key, labeledExpand(SUITE, secret, "base_nonce", context, 12)).decrypt(copy.subarray(32));
    } catch {
      // It is the other party's copy.
    }
  }
  throw new Invalid("neither copy opens");
}
