// A second provider's confirmation, inside the certificate that signed a receipt or a refusal
// (docs/evidence/certificates.md).

import { ascii, equal } from "../bytes.ts";
import { ensure, Invalid } from "../errors.ts";
import type { Confirmation } from "../report.ts";
import { NAME } from "../x509/certificate.ts";
import { verifyChain } from "../x509/chain.ts";
import * as der from "../x509/der.ts";
import { ARC } from "../x509/operator.ts";
import { MAX_MILLIS, type Reader } from "./cbor.ts";
import { parseByPerson } from "./cose.ts";
import type { Answer, Nro } from "./evidence.ts";
import { covers, trustedCa } from "./identification.ts";
import type { View } from "./view.ts";
import { type Leaf, verdictCode } from "./votes.ts";

const [PURPOSE, EXTENSION] = [`${ARC}01`, `${ARC}02`];
const MAX_BYTES = 2048;

const FORMAT = {
  name: "confirmation",
  keys: 7,
  read: (reader: Reader) => ({
    cluster: reader.key(1).digest(),
    exchange: reader.key(2).digest(),
    nro: reader.key(3).digest(),
    recipient: reader.key(4).text(0, 254),
    choice: reader.key(5).uint(1, 4),
    time: reader.key(6).uint(0, MAX_MILLIS),
  }),
};

/** A bad confirmation does not refute the proof. Otherwise a recipient's CA could spoil the sender's evidence. */
export async function confirmationOf(
  view: View,
  leaf: Leaf,
  nro: Nro,
  answer: Answer,
): Promise<Confirmation | undefined> {
  const extension = answer.signer.signer.extensions.get(EXTENSION);
  if (!extension) return undefined;
  try {
    const bytes = der.only(extension, der.OCTET_STRING);
    ensure(bytes.length <= MAX_BYTES, "it is too large");
    const { payload, signer: chain, verify } = parseByPerson(bytes, FORMAT);
    verify(chain.key);
    const { cluster, exchange, sender, recipient } = nro.payload.terms;
    const isForMail =
      equal(payload.cluster, cluster) && equal(payload.exchange, exchange) && equal(payload.nro, nro.digest);
    ensure(isForMail && payload.recipient === recipient.address, "it is for another cluster, mail or recipient");
    ensure(payload.choice === verdictCode(leaf.verdict), "it confirms a different answer");
    const address = chain.signer.names.find(({ tag }) => tag === NAME.address);
    ensure(!!address && !!chain.signer.purposes?.includes(PURPOSE), "its certificate is not for confirmations");
    const ca = trustedCa(await verifyChain(chain, view.anchors, ascii(address.content), leaf.time), view.anchors);
    ensure(recipient.keyId !== undefined, "the terms do not name the recipient's key");
    const parties = [nro.identified.ca, answer.identified.ca];
    const isParty = parties.some((party) => party.statedOperators.some((id) => ca.statedOperators.includes(id)));
    ensure(!isParty, "its CA has the same operator ID as a party's CA");
    if ([ca, ...parties].some(({ operator }) => operator === undefined)) {
      ensure(!covers(ca, sender.address) && !covers(ca, recipient.address), "its CA may also certify a party");
      const sharesDomain = ca.domains?.some((name) => nro.identified.ca.domains?.includes(name));
      ensure(!sharesDomain, "its CA and the sender's may certify the same domain");
      ensure(nro.identified.ca.domains !== undefined, "the sender's CA may certify any address");
    }
    ensure(nro.identified.ca.key !== answer.identified.ca.key, "the sender and the recipient have the same CA");
    return { ca, time: payload.time };
  } catch (error) {
    if (error instanceof Invalid) return { problem: error.message };
    throw error;
  }
}
