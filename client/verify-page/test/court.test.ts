// What a court needs from both verifiers: the CAs, confirmations, attachments, and files that arrive bundled.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";

import { letterOf } from "../src/files/attachments.ts";
import { unwrapped } from "../src/files/envelope.ts";
import { findEvidence } from "../src/files/find.ts";
import { Budget } from "../src/files/limits.ts";
import { sealOf } from "../src/files/seal.ts";
import { agreed } from "./command.ts";
import { attached, pdfWith } from "./pdfs.ts";
import {
  armored,
  attachment,
  binary,
  file as read,
  input,
  listedFiles,
  multipart,
  mutations,
  PDF,
  PROOF,
  summary,
  TRUST,
  vectors,
} from "./support.ts";

const trust = input("court.trust");

/** Streamed CMS, as signature software writes it, up to the end of the content. */
function p7m(content: Buffer): Buffer {
  const parts: Buffer[] = [
    Buffer.from("308006092a864886f70d010702a08030800201013100308006092a864886f70d010701a0802480", "hex"),
  ];
  for (let at = 0; at < content.length; at += 1000) {
    const chunk = content.subarray(at, at + 1000);
    parts.push(Buffer.of(4, 0x82, chunk.length >> 8, chunk.length & 0xff), chunk);
  }
  return Buffer.concat([...parts, Buffer.alloc(12)]);
}

test("agrees on CAs and confirmations", async () => {
  for (const one of ["reliance", "operators"].flatMap((name) => vectors(name, "client/tests"))) {
    const outcome = await agreed(one.name, { trust: armored(one.bytes("trust")), evidence: one.bytes("proof") });
    assert.ok(outcome.kind === "verdict", one.name);
    assert.equal(!!outcome.confirmation && "ca" in outcome.confirmation, one.fields.confirmed, one.name);
  }
});

test("lists the true attachment of edited pages", async () => {
  const outcome = await agreed("edited", { trust, evidence: input("edited.pdf") });
  assert.ok(outcome.kind === "verdict" && outcome.content.state === "shown");
  assert.deepEqual(
    outcome.letter?.attachments.map(({ name }) => name),
    ["invoice.pdf"],
  );
});

test("lists the attachments of the shared vectors", () => {
  for (const { name, fields } of vectors("attachments", "client/mime")) {
    const mail = typeof fields.mail === "string" ? Buffer.from(fields.mail) : read(`client/mime/samples/${name}`);
    assert.deepEqual(listedFiles(letterOf(mail)), fields.attachments, name);
  }
});

test("verifies files about one mail together", async () => {
  const outcome = await agreed("both", { trust, evidence: input("both.eml") });
  assert.ok(outcome.kind === "verdict" && outcome.posted && outcome.letter);
  const { proof, posting = assert.fail(), pdfs } = findEvidence(input("both.eml"));
  assert.equal(pdfs.length, 2);
  const forged = Buffer.from(posting).fill(0, posting.length - 8);
  const evidence = multipart(...[proof, posting, forged].map(attachment));
  assert.equal((await agreed("forged", { trust, evidence })).kind, "problem");
  assert.equal(
    summary(await agreed("copy", { trust: TRUST, evidence: multipart(...[PROOF, PDF].map(attachment)) })),
    "shown",
  );
});

test("unwraps a certificate, or says how to", async () => {
  for (const evidence of [p7m(PDF), multipart(attachment(p7m(PDF)))])
    assert.equal(summary(await agreed("p7m", { trust: TRUST, evidence })), "shown");
  assert.equal(summary(await agreed("nested", { trust: TRUST, evidence: pdfWith(attached(PDF)) })), "pdfNested");
});

test("a seal with a recomputed digest is broken", async () => {
  const [{ file, ranges } = assert.fail()] = findEvidence(input("sealed.pdf")).pdfs;
  const [, gap, start] = ranges[0] ?? [];
  const digest = (text: string): string =>
    createHash("sha256")
      .update(binary(text.slice(0, gap) + text.slice(start)))
      .digest("hex");
  const original = Buffer.from(file).toString("latin1");
  const edited = original.replace("Fairpost", "Fairpast");
  const forged = edited.replace(new RegExp(digest(original), "i"), digest(edited));
  assert.notEqual(forged, edited);
  assert.deepEqual(await sealOf({ file: binary(forged), ranges }), { status: "broken" });
});

test("mutated mails and envelopes never throw", () => {
  const mail = multipart("Content-Disposition: attachment; filename*0*=utf-8''%C3%BC; filename*1=\".txt\"\r\n\r\nx");
  assert.equal(letterOf(mail)?.attachments[0]?.name, "ü.txt");
  assert.equal(letterOf(multipart(...Array<string>(10_001).fill("\r\nx"))), undefined);
  for (const [, bytes] of mutations(mail, 3000)) assert.ok((letterOf(bytes)?.attachments.length ?? 0) <= 1);
  for (const [, bytes] of mutations(p7m(binary("%PDF-1.7")), 3000))
    assert.ok(unwrapped(bytes, new Budget()).length <= bytes.length);
});
