// What persons sign: the sender's NRO, and the receipt, withdrawal or refusal that answers it.

import { type Bytes, equal, hex } from "../bytes.ts";
import { keyId } from "../crypto/ed25519.ts";
import { ensure } from "../errors.ts";
import { type Authentication, type Identification, type MailFacts, METHODS, type Verdict } from "../report.ts";
import { type Chain, verifyChain } from "../x509/chain.ts";
import { attribute } from "../x509/names.ts";
import { parseByPerson, type Signed } from "./cose.ts";
import { identify } from "./identification.ts";
import { type Party, parseTerms, type Terms } from "./terms.ts";
import type { View } from "./view.ts";

/** `sealed` is the digest of the sealed mail's body. */
export type Nro = Signed<{ terms: Terms; sealed: Bytes }, Chain> & { identified: Identification };
export type Answer = Signed<unknown, Chain> & { identified: Identification };

const ANSWERS = { released: "nrr", withdrawn: "withdrawal", refused: "refusal" };

/** `at` is the recorded time, never the judge's own. */
export async function checkNro(view: View, bytes: Bytes, at: number): Promise<Nro> {
  const nro = parseByPerson(bytes, {
    name: "nro",
    keys: 3,
    read: (reader) => ({ terms: parseTerms(reader.key(1).bytes()), sealed: reader.key(2).digest() }),
  });
  const { cluster, created, expires, sender } = nro.payload.terms;
  ensure(equal(cluster, view.cluster), "the terms are for another cluster");
  const lifetime = expires - created;
  ensure(view.shortest <= lifetime && lifetime <= view.longest, "the cluster does not allow this deadline");
  ensure(created <= at + view.skew, "the terms were created after the recorded time");
  const identified = await checkSigner(view, nro, sender, expires);
  if (at < expires) await verifyChain(nro.signer, view.anchors, sender.address, at);
  return { ...nro, identified };
}

/** The answer on which this verdict rests; an expiry has none. */
export async function checkAnswer(
  view: View,
  verdict: Verdict,
  nro: Nro,
  bytes: Bytes | undefined,
  at: number,
): Promise<Answer | undefined> {
  if (verdict === "expired") {
    ensure(!bytes, "an expiry has no evidence");
    return undefined;
  }
  ensure(bytes !== undefined, "the evidence is missing");
  const answer = parseByPerson(bytes, {
    name: ANSWERS[verdict],
    keys: 3,
    read: (reader) => ({ exchange: reader.key(1).digest(), nro: reader.key(2).digest() }),
  });
  const { exchange, sender, recipient } = nro.payload.terms;
  ensure(equal(answer.payload.exchange, exchange), "it is for another exchange");
  ensure(equal(answer.payload.nro, nro.digest), "it answers another NRO");
  return { ...answer, identified: await checkSigner(view, answer, verdict === "withdrawn" ? sender : recipient, at) };
}

/** The subject's attributes `description` and `name` (docs/evidence/certificates.md). */
export function authenticationOf({ signer: { signer } }: Answer): Authentication | undefined {
  const description = attribute(signer.subject, "55040d");
  const method = METHODS.find((code) => description === `fairpost-authentication:${code}`);
  return method && { method, name: attribute(signer.subject, "550429") };
}

export function mailFacts(nro: Nro): MailFacts {
  const { sender, recipient, created, expires, exchange, content } = nro.payload.terms;
  const [from, to] = [sender.address, recipient.address];
  return { from, to, sender: nro.identified, created, expires, exchange: hex(exchange), commitment: content };
}

async function checkSigner(
  view: View,
  signed: Signed<unknown, Chain>,
  party: Party,
  at: number,
): Promise<Identification> {
  const chain = signed.signer;
  ensure(!party.keyId || equal(party.keyId, keyId(chain.key)), "it is signed by another key than the terms name");
  const anchor = await verifyChain(chain, view.anchors, party.address, at);
  signed.verify(chain.key);
  return identify(party.address, anchor, view.anchors);
}
