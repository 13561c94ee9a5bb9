// Certificates with a posting, an opening and a seal. The SDK's tests made them: see FAIRPOST_KEEP_PDFS.

import assert from "node:assert/strict";
import { test } from "node:test";

import { hex } from "../src/bytes.ts";
import { Invalid } from "../src/errors.ts";
import { findEvidence } from "../src/files/find.ts";
import { embeddedFiles } from "../src/files/pdf.ts";
import { Budget } from "../src/files/limits.ts";
import { judge } from "../src/judge.ts";
import { checkOpening } from "../src/protocol/opening.ts";
import { parseTerms } from "../src/protocol/terms.ts";
import { agreed, fairpostVerify } from "./command.ts";
import { attachment, binary, file, input, multipart, summary, Vector } from "./support.ts";

const SEALED = { trust: input("sealed.trust"), evidence: input("sealed.pdf") };
const POSTED = { trust: input("posted.trust"), evidence: input("posted.pdf") };
const edited = (bytes: Uint8Array, old: string, by: string): Buffer =>
  binary(Buffer.from(bytes).toString("latin1").replace(old, by));

test("agrees on posting, opening and authentication", async () => {
  for (const files of [SEALED, POSTED, { ...SEALED, evidence: multipart(attachment(SEALED.evidence)) }]) {
    const outcome = await agreed("committed", files);
    assert.ok(outcome.kind === "verdict" ? outcome.posted : outcome.kind === "posting");
    assert.match(Buffer.from(("committed" in outcome && outcome.committed?.mail) || []).toString(), /Your lease ends/);
  }
  const outcome = await agreed("oidc", { trust: input("authenticated.trust"), evidence: input("authenticated.pdf") });
  assert.equal(outcome.kind === "verdict" && outcome.authentication?.method, "openid-connect");
});

test("agrees on an opening beside the proof", async () => {
  const { proof, opening } = findEvidence(SEALED.evidence);
  const other = findEvidence(POSTED.evidence).opening;
  assert.ok(opening && other);
  const tagged = embeddedFiles(SEALED.evidence, new Budget()).files.find((bytes) => bytes[0] === 0xd9);
  assert.ok(tagged);
  for (const evidence of [Buffer.from(proof), Buffer.from(tagged)]) {
    for (const mail of [Buffer.from(opening), SEALED.evidence, multipart(attachment(opening), attachment(other))]) {
      assert.ok("committed" in (await agreed("beside", { ...SEALED, evidence, mail, isOpening: true })));
    }
    for (const mail of [Buffer.from(other), edited(opening, "ends", "goes"), Buffer.from(opening.subarray(0, 60))]) {
      assert.equal(summary(await agreed("wrong", { ...SEALED, evidence, mail, isOpening: true })), "commitment");
    }
  }
  assert.equal(summary(await agreed("misplaced", { ...SEALED, evidence: Buffer.from(opening) })), "isOpening");
});

test("agrees on edited certificates", async () => {
  const lie = edited(POSTED.evidence, "lease ends", "lease goes");
  assert.equal(summary(await agreed("opening", { ...POSTED, evidence: lie })), "commitment");
  const { posting } = findEvidence(SEALED.evidence);
  assert.ok(posting);
  const evidence = Buffer.from(SEALED.evidence);
  evidence[evidence.indexOf(posting) + posting.length - 1] = ~(posting.at(-1) ?? 0);
  assert.equal(summary(await agreed("posting", { ...SEALED, evidence })), "otherPosting");
});

test("notices the same changes after sealing", async () => {
  const pdf = SEALED.evidence;
  for (const [evidence, status] of [
    [pdf, "intact"],
    [Buffer.concat([binary("\r\n"), pdf, binary("\r\n")]), "intact"],
    [edited(pdf, "Fairpost", "Fairpast"), "broken"],
    [Buffer.concat([pdf, binary("\n% a later change\n")]), "amended"],
    [POSTED.evidence, "none"],
  ] as const) {
    const { seals } = await judge({ files: { evidence: new Uint8Array(evidence) }, providerTrust: "" });
    assert.deepEqual([seals[0]?.status, fairpostVerify({ ...SEALED, evidence }).sheet.seal?.status], [status, status]);
  }
});

test("openings match their vectors", () => {
  for (const fields of JSON.parse(file("client/tests/vectors/opening.json").toString()) as Record<string, unknown>[]) {
    const one = new Vector(fields);
    const { exchange, content } = parseTerms(one.bytes("terms"));
    const check = (): Buffer =>
      Buffer.from(checkOpening(one.bytes("opening"), { exchange: hex(exchange), commitment: content }).mail);
    if (one.valid) assert.deepEqual(check(), one.bytes("mail"), one.name);
    else assert.throws(check, Invalid, one.name);
  }
});
