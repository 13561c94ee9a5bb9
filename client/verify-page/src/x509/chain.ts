// Path validation of a person's certificate chain against a view's trust anchors.

import { ascii, type Bytes, equal, hex } from "../bytes.ts";
import { checkPoint, SPKI_PREFIX } from "../crypto/ed25519.ts";
import { ensure, Invalid } from "../errors.ts";
import { type Certificate, checkRole, checkTime, NAME, parseCertificate } from "./certificate.ts";
import { checkConstraints } from "./constraints.ts";
import { lowerAscii } from "./names.ts";
import { checkIssued, isKnownAlgorithm, issuerKey } from "./signature.ts";

export interface Chain {
  signer: Certificate;
  /** The signer's, then each one's issuer's. */
  certificates: Certificate[];
  key: Bytes;
}

export function parseChain(encoded: Bytes[]): Chain {
  const certificates = encoded.map(parseCertificate);
  const [signer] = certificates;
  ensure(signer !== undefined && certificates.length <= 4, "a chain has 1 to 4 certificates");
  for (const [certificate, issuer] of links(certificates)) {
    ensure(equal(certificate.issuer, issuer.subject), "the certificates of a chain are out of order");
  }
  const { spki } = signer;
  ensure(spki.length === 44 && equal(spki.subarray(0, 12), SPKI_PREFIX), "the signer's key is not Ed25519");
  return { signer, certificates, key: checkPoint(spki.subarray(12)) };
}

export async function parseAnchor(bytes: Bytes): Promise<Certificate> {
  const anchor = parseCertificate(bytes);
  checkRole(anchor, "CA");
  issuerKey(anchor);
  // Old roots signed themselves with SHA-1, which is not checked.
  if (equal(anchor.subject, anchor.issuer) && isKnownAlgorithm(anchor.algorithm)) await checkIssued(anchor, anchor);
  return anchor;
}

/** Requires that an anchor certified the signer's key for `address` at this time, and returns that anchor. */
export async function verifyChain(
  chain: Chain,
  anchors: Certificate[],
  address: string,
  at: number,
): Promise<Certificate> {
  const addresses = chain.signer.names.filter(({ tag }) => tag === NAME.address);
  const isForAddress = addresses.some(({ content }) => lowerAscii(ascii(content)) === lowerAscii(address));
  ensure(isForAddress, `the certificate is not for ${address}`);
  for (const [place, certificate] of chain.certificates.entries()) {
    checkTime(certificate, at);
    checkRole(certificate, place === 0 ? "signer" : "CA");
  }
  let failure = new Invalid("no CA of the cluster issued the certificate");
  for (const anchor of anchors) {
    const last = chain.certificates.at(-1);
    const path = last && equal(last.der, anchor.der) ? chain.certificates.slice(0, -1) : chain.certificates;
    const top = path.at(-1);
    if (!top || !equal(top.issuer, anchor.subject)) continue;
    try {
      await checkPath(path, anchor, at);
      return anchor;
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
      failure = error;
    }
  }
  throw failure;
}

async function checkPath(path: Certificate[], anchor: Certificate, at: number): Promise<void> {
  checkTime(anchor, at);
  const owners = new Set(path.map(({ subject, spki }) => hex(subject) + hex(spki)));
  ensure(owners.size === path.length, "two certificates have the same subject and key");
  const all = links([...path, anchor]);
  // From the anchor down, so that no time is spent on a forger's keys and constraints.
  for (const [certificate, issuer] of [...all].reverse()) await checkIssued(certificate, issuer);
  for (const [between, [, issuer]] of all.entries()) {
    checkConstraints(issuer, path.slice(0, between + 1));
    ensure(between <= issuer.pathLength, "a CA's path length is exceeded");
  }
}

/** Each certificate with the next one. */
function links(path: Certificate[]): [Certificate, Certificate][] {
  return path.flatMap((certificate, place) => {
    const issuer = path[place + 1];
    return issuer ? [[certificate, issuer]] : [];
  });
}
