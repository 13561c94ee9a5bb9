// Signatures of CAs: Ed25519, ECDSA and RSA. RSA is the browser's (Web Crypto), which makes verification asynchronous.

import { p256, p384 } from "@noble/curves/nist.js";
import { sha256, sha384 } from "@noble/hashes/sha2.js";

import { type Bytes, hex } from "../bytes.ts";
import * as ed25519 from "../crypto/ed25519.ts";
import { ensure, Invalid, parsed } from "../errors.ts";
import type { Certificate } from "./certificate.ts";
import * as der from "./der.ts";

// Algorithms, by the content of their AlgorithmIdentifier.
const ED25519 = "06032b6570";
const RSA_KEY = "06092a864886f70d0101010500";
const CURVES = new Map([
  ["06072a8648ce3d020106082a8648ce3d030107", p256],
  ["06072a8648ce3d020106052b81040022", p384],
]);
const ECDSA = new Map<string, (message: Bytes) => Bytes>([
  ["06082a8648ce3d040302", sha256],
  ["06082a8648ce3d040303", sha384],
]);
const RSA = new Map(
  [256, 384, 512].flatMap((bits, place): [string, RsaHashedImportParams & RsaPssParams][] => {
    const [hash, saltLength] = [`SHA-${bits}`, bits / 8];
    const pkcs1 = `06092a864886f70d0101${hex(Uint8Array.of(0x0b + place))}`;
    const hashId = `300d06096086480165030402${hex(Uint8Array.of(1 + place))}0500`;
    const mgf1 = `a11c301a06092a864886f70d010108${hashId}`;
    const pss = `06092a864886f70d01010a3034a00f${hashId}${mgf1}a2030201${hex(Uint8Array.of(saltLength))}`;
    return [
      [pkcs1, { name: "RSASSA-PKCS1-v1_5", hash, saltLength }],
      [`${pkcs1}0500`, { name: "RSASSA-PKCS1-v1_5", hash, saltLength }],
      [pss, { name: "RSA-PSS", hash, saltLength }],
    ];
  }),
);

export const isKnownAlgorithm = (algorithm: string): boolean =>
  algorithm === ED25519 || ECDSA.has(algorithm) || RSA.has(algorithm);

/** The key of a CA, which must be of a supported kind and size. */
export function issuerKey({ spki }: Pick<Certificate, "spki">): { kind: string; key: Bytes } {
  const fields = new der.Sequence(spki);
  const kind = hex(fields.next(der.SEQUENCE).content);
  const key = der.wholeBytes(fields.next(der.BIT_STRING));
  fields.end();
  if (kind === RSA_KEY) {
    const modulus = new der.Sequence(key).next(der.INTEGER).content;
    const bytes = modulus.length - Number(modulus[0] === 0);
    ensure(bytes >= 256 && bytes <= 1024, "an RSA key has 2048 to 8192 bits");
  } else {
    ensure(kind === ED25519 || CURVES.has(kind), "a CA's key is of an unsupported algorithm");
  }
  return { kind, key };
}

export async function checkIssued(
  certificate: Pick<Certificate, "algorithm" | "signed" | "signature">,
  issuer: Pick<Certificate, "spki">,
): Promise<void> {
  const { algorithm, signed, signature } = certificate;
  const { kind, key } = issuerKey(issuer);
  const [curve, hash, rsa] = [CURVES.get(kind), ECDSA.get(algorithm), RSA.get(algorithm)];
  const problem = "a certificate is not signed by its issuer";
  if (kind === ED25519 && algorithm === ED25519) {
    ed25519.verify(key, signed, signature);
  } else if (curve && hash) {
    const options = { prehash: false, lowS: false, format: "der" } as const;
    const isUncompressed = key[0] === 4;
    ensure(isUncompressed && parsed(problem, () => curve.verify(signature, hash(signed), key, options)), problem);
  } else if (kind === RSA_KEY && rsa) {
    checkRsaKey(key);
    const imported = await crypto.subtle.importKey("spki", Uint8Array.from(issuer.spki), rsa, false, ["verify"]);
    ensure(await crypto.subtle.verify(rsa, imported, Uint8Array.from(signature), Uint8Array.from(signed)), problem);
  } else {
    throw new Invalid("an unsupported signature algorithm");
  }
}

/** Browsers differ in which odd keys they import. */
function checkRsaKey(key: Bytes): void {
  const fields = new der.Sequence(key);
  const [modulus, exponent] = [der.unsigned(fields.next(der.INTEGER)), der.unsigned(fields.next(der.INTEGER))];
  fields.end();
  ensure(modulus % 2n === 1n && exponent % 2n === 1n && exponent >= 3n && exponent < 1n << 33n, "a malformed RSA key");
}
