// Proofs of a verdict and claims of fraud: the six steps of docs/internals/protocol.md, "Verifying a proof".

import { type Bytes, digest, equal, hex } from "../bytes.ts";
import { type Lock, parseLock } from "../crypto/lock.ts";
import { parseToken, type Token, verdictMessage, verifyToken } from "../crypto/token.ts";
import { checking, ensure, Rejection } from "../errors.ts";
import type { Content, VerdictFinding } from "../report.ts";
import { Reader } from "./cbor.ts";
import { confirmationOf } from "./confirmation.ts";
import { type Answer, authenticationOf, checkAnswer, checkNro, mailFacts, type Nro } from "./evidence.ts";
import { parseAge, signedBody } from "./sealed.ts";
import { parseEmbeddedTrust, type Trust, viewOf } from "./trust.ts";
import { unseal } from "./unseal.ts";
import { clusterFacts, type View } from "./view.ts";
import { checkQuorum, type Leaf, parseQuorumCertificate, type QuorumCertificate, verdictCode } from "./votes.ts";

interface Proof {
  claimsFraud: boolean;
  trust: Trust;
  nro: Bytes;
  evidence: Bytes | undefined;
  certificate: QuorumCertificate;
  token: Token;
  disclosure: Lock | undefined;
}

export async function verifyVerdict(bytes: Bytes, trusted: Trust[], sealed?: Bytes): Promise<VerdictFinding> {
  const proof = await checking("damagedProof", () => parseProof(bytes, trusted));
  const { leaf, votes } = proof.certificate;
  const { verdict, time } = leaf;
  const view = await checking("trust", () => viewOf(proof.trust, votes[0]?.payload.epoch));
  const nro = await checking("nro", () => checkNro(view, proof.nro, time));
  const answer = await checking("evidence", () => checkAnswer(view, verdict, nro, proof.evidence, time));
  const servers = await checking("votes", () => {
    checkLeaf(view, leaf, nro, answer);
    return checkQuorum(view, proof.certificate);
  });
  await checking("token", () => {
    verifyToken(view.key, verdictMessage(view.cluster, verdictCode(verdict), leaf.exchange), proof.token);
  });
  const content = await checking("opening", () => open(proof, nro, sealed));
  const signed = verdict === "withdrawn" ? undefined : answer;
  const recipient = {
    recipient: signed?.identified,
    confirmation: signed && (await confirmationOf(view, leaf, nro, signed)),
    authentication: signed && authenticationOf(signed),
  };
  const cluster = clusterFacts(view);
  return { kind: "verdict", ...mailFacts(nro), verdict, time, ...recipient, cluster, servers, content };
}

async function parseProof(bytes: Bytes, trusted: Trust[]): Promise<Proof> {
  const reader = new Reader(bytes);
  const format = reader.map(7).key(0).text(0, 64);
  ensure(format === "fairpost/proof/v1" || format === "fairpost/fraud/v1", "an unknown format or version");
  const proof = {
    claimsFraud: format === "fairpost/fraud/v1",
    trust: await parseEmbeddedTrust(reader.key(1).bytes(), trusted),
    nro: reader.key(2).bytes(),
    evidence: reader.key(3).orNull(() => reader.bytes()),
    certificate: parseQuorumCertificate(reader.key(4).bytes()),
    token: parseToken(reader.key(5).bytes()),
    disclosure: reader.key(6).orNull(() => parseLock(reader.bytes())),
  };
  reader.end();
  return proof;
}

function checkLeaf(view: View, leaf: Leaf, nro: Nro, answer: Answer | undefined): void {
  const { exchange, expires } = nro.payload.terms;
  ensure(equal(leaf.exchange, exchange), "the leaf is for another exchange");
  ensure(equal(leaf.nro, nro.digest), "the leaf names another NRO");
  const none = new Uint8Array();
  ensure(equal(leaf.evidence ?? none, answer?.digest ?? none), "the leaf names other evidence");
  ensure(leaf.verdict !== "released" || leaf.time < expires, "the acceptance was recorded after the deadline");
  ensure(leaf.verdict !== "expired" || leaf.time >= expires + view.grace, "the expiry was recorded too early");
}

function open({ claimsFraud, certificate, token, disclosure }: Proof, nro: Nro, sealed: Bytes | undefined): Content {
  const isReleased = certificate.leaf.verdict === "released";
  ensure(isReleased || !claimsFraud, "fraud is claimed of a mail that was not released");
  if (!sealed && claimsFraud) throw new Rejection("fraudUnseen");
  const body = sealed && signedBody(sealed, nro.payload.sealed);
  if (!isReleased) return { state: "shut" };
  const { protocol, exchange, content } = nro.payload.terms;
  if (!body) return { state: protocol === 1 || disclosure ? "absent" : "locked" };

  const file = parseAge(body, protocol, exchange);
  const lock = file.lock ?? disclosure;
  if (!lock && !claimsFraud) return { state: "locked" };
  ensure(lock !== undefined && equal(lock.digest, file.lockDigest), "the proof does not disclose this mail's lock");
  const opening = unseal(file, lock, token, content);
  if ("garbage" in opening) {
    if (!claimsFraud) throw new Rejection("garbage", opening.garbage);
    return { state: "fraud" };
  }
  if (claimsFraud) throw new Rejection("noFraud");
  return { state: "shown", mail: opening.mail, sha256: hex(digest(opening.mail)) };
}
