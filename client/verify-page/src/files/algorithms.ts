// The signature algorithms of seals. They are more than x509/signature.ts may accept, whose rules are the cluster's.

import { brainpoolP256r1, brainpoolP384r1, brainpoolP512r1 } from "@noble/curves/misc.js";
import { p256, p384, p521 } from "@noble/curves/nist.js";
import { sha224, sha256, sha384, sha512 } from "@noble/hashes/sha2.js";
import type { CHash } from "@noble/hashes/utils.js";

import { type Bytes, concat, fromHex, hex } from "../bytes.ts";
import * as ed25519 from "../crypto/ed25519.ts";
import { ensure, parsed } from "../errors.ts";
import * as der from "../x509/der.ts";

// By the content of their object identifiers.
const [RSA, RSA_PSS, EC, ED25519] = ["2a864886f70d010101", "2a864886f70d01010a", "2a8648ce3d0201", "2b6570"];
const CURVES = new Map([
  ["2a8648ce3d030107", p256],
  ["2b81040022", p384],
  ["2b81040023", p521],
  ["2b2403030208010107", brainpoolP256r1],
  ["2b240303020801010b", brainpoolP384r1],
  ["2b240303020801010d", brainpoolP512r1],
]);
/** Each digest by itself, with RSA, and with ECDSA. */
const DIGESTS: [CHash, string[]][] = [
  [sha224, ["608648016503040204", "2a864886f70d01010e", "2a8648ce3d040301"]],
  [sha256, ["608648016503040201", "2a864886f70d01010b", "2a8648ce3d040302"]],
  [sha384, ["608648016503040202", "2a864886f70d01010c", "2a8648ce3d040303"]],
  [sha512, ["608648016503040203", "2a864886f70d01010d", "2a8648ce3d040304"]],
];
const WRONG = "the signature does not verify";

type Field = der.Value | undefined;
/** Throws `Invalid` if the signature is wrong, and another error if the browser can't tell. */
export type Verifier = (message: Bytes, signature: Bytes) => Promise<void> | void;

export const inside = (value: Field): der.Value[] => (value ? der.values(value.content) : []);
const oid = (identifier: Field, place = 0): string => hex(inside(identifier)[place]?.content ?? new Uint8Array());

export function digestOf(identifier: Field): CHash {
  const [hash] = DIGESTS.find(([, ids]) => ids.includes(oid(identifier))) ?? [];
  ensure(hash !== undefined, "an unsupported digest");
  return hash;
}

/** Throws if the algorithm is not supported. `method` may leave the digest to `stated` (RFC 3370 §3.2). */
export function verifierOf(spki: der.Value, method: der.Value, stated: CHash): Verifier {
  const [kind, bits] = inside(spki);
  ensure(bits !== undefined, "no key");
  const key = der.wholeBytes(bits);
  if (oid(kind) === ED25519) {
    return (message, signature) => {
      ed25519.verify(key, message, signature);
    };
  }
  if (oid(method) === RSA_PSS) {
    const [hash, mask, salt] = [0xa0, 0xa1, 0xa2].map(
      (wanted) => inside(inside(inside(method)[1]).find(({ tag }) => tag === wanted))[0],
    );
    ensure(digestOf(hash) === digestOf(inside(mask)[1]), "an unsupported mask");
    return rsa(bits, "RSA-PSS", digestOf(hash), salt ? Number(der.unsigned(salt)) : 20);
  }
  const hash = [RSA, EC].includes(oid(method)) ? stated : digestOf(method);
  if (oid(kind) === RSA) return rsa(bits, "RSASSA-PKCS1-v1_5", hash, 0);
  const curve = CURVES.get(oid(kind, 1));
  ensure(oid(kind) === EC && curve !== undefined, "an unsupported key");
  const options = { prehash: false, lowS: false, format: "der" } as const;
  return (message, signature) => {
    const isValid = parsed(WRONG, () => curve.verify(signature, hash(message), key, options));
    ensure(isValid, WRONG);
  };
}

function rsa(bits: der.Value, name: string, hash: CHash, saltLength: number): Verifier {
  const { length } = new der.Sequence(der.wholeBytes(bits)).next(der.INTEGER).content;
  ensure(length >= 256 && length <= 1025, "an unsupported size of key");
  // Web Crypto imports no key that is marked as being for RSA-PSS.
  const fields = concat(fromHex(`300d0609${RSA}0500`), bits.whole);
  const spki = Uint8Array.from([der.SEQUENCE, 0x82, fields.length >> 8, fields.length & 0xff, ...fields]);
  const algorithm = { name, hash: `SHA-${8 * hash.outputLen}`, saltLength };
  return async (message, signature) => {
    const key = await crypto.subtle.importKey("spki", spki, algorithm, false, ["verify"]);
    ensure(await crypto.subtle.verify(algorithm, key, Uint8Array.from(signature), Uint8Array.from(message)), WRONG);
  };
}
