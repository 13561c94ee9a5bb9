// Delivery certificates as PDF programs and forgers leave them.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { deflateSync } from "node:zlib";

import { MIB } from "../src/bytes.ts";
import { findEvidence } from "../src/files/find.ts";
import { Budget, MAX_PDF } from "../src/files/limits.ts";
import { agreed } from "./command.ts";
import { attached, emptyBlocks, type PdfObject, pdfWith, stream, updated } from "./pdfs.ts";
import { findSealed, binary, file, outcomeOf, PDF, PEOPLE, PROOF, SEALED_MAIL, summary, TRUST } from "./support.ts";

const SEALED = findSealed(SEALED_MAIL);
const FLATE = "/Filter /FlateDecode";

const page = async (evidence: Buffer): Promise<string> => summary(await outcomeOf({ trust: TRUST, evidence }));
const both = async (evidence: Buffer): Promise<string> => summary(await agreed("a PDF", { trust: TRUST, evidence }));

/** With a clock that stands still, so that only the counted limits apply. */
function assertTooComplex(pdf: Buffer, message: RegExp): void {
  assert.throws(() => findEvidence(pdf, new Budget(() => 0)), { reason: "tooComplex", message });
}

test("reads a certificate with incremental updates", async () => {
  const signature = `<< /Type /Sig /SubFilter /ETSI.CAdES.detached /Contents <${"00".repeat(9000)}> >>`;
  const sealed = updated(PDF, [signature]);
  assert.equal(await both(sealed), "shown");
  assert.equal(await both(updated(sealed, [stream(FLATE, deflateSync("revocation data"))])), "shown");
});

test("reads a certificate that was saved again", async () => {
  const compressed = [PROOF, SEALED].map((bytes) => attached(deflateSync(bytes), "/Filter [/FlateDecode]"));
  assert.equal(await both(pdfWith(...compressed)), "shown");
  assert.equal(await both(Buffer.concat([binary("\r\n"), PDF])), "shown");
  assert.equal(await both(PDF.subarray(0, PDF.lastIndexOf("startxref"))), "shown");
});

test("an indirect length keeps a final carriage return", () => {
  const sealed = binary("FPSEAL1\nends with\r");
  const indirect = `<< /Length 5 0 R >>\nstream\n${sealed.toString("latin1")}\nendstream`;
  const { sealed: found } = findEvidence(pdfWith(attached(PROOF), indirect, String(sealed.length)));
  assert.deepEqual(found, sealed);
});

test("a printed certificate has no proof", async () => {
  const printed = spawnSync("pdftocairo", ["-pdf", "-", "-"], { input: PDF });
  assert.equal(printed.status, 0, "pdftocairo of poppler-utils is required");
  assert.equal(await both(printed.stdout), "pdfWithoutProof");
});

test("a truncated certificate is named as such", async () => {
  const beforeMail = PDF.lastIndexOf("endobj", PDF.indexOf("FPSEAL1")) + 7;
  for (const length of [9, PDF.length >> 1, beforeMail, PDF.indexOf("FPSEAL1") + 99, PDF.lastIndexOf("trailer")]) {
    assert.equal(await page(PDF.subarray(0, length)), "pdfDamaged", `${length} bytes`);
  }
});

test("a changed proof or mail inside is noticed", async () => {
  const flipped = (at: number): Buffer => Buffer.from(PDF.map((byte, place) => (place === at ? byte ^ 1 : byte)));
  assert.equal(await both(flipped(PDF.indexOf(PROOF) + PROOF.length - 1)), "opening");
  assert.equal(await both(flipped(PDF.indexOf(SEALED) + SEALED.length - 1)), "otherMail");
});

test("an update cannot add a second proof", async () => {
  assert.equal(await both(updated(PDF, [attached(file(`${PEOPLE}/proofs/e0-refused.proof`))])), "several");
});

test("names encryption and unreadable attachments", async () => {
  assert.equal(await page(binary(PDF.toString("latin1").replace("/Root", "/Encrypt 9 0 R /Root"))), "pdfEncrypted");
  assert.equal(await page(pdfWith(attached(PROOF), attached(SEALED, "/Filter /LZWDecode"))), "pdfEncoding");
  assert.equal(
    await page(pdfWith(attached(PROOF), attached(deflateSync(SEALED).subarray(0, 99), FLATE))),
    "pdfDamaged",
  );
});

test("rejects a PDF beyond the size limit", () => {
  assert.throws(() => findEvidence(Buffer.concat([PDF], MAX_PDF + 1)), { reason: "tooLarge" });
});

test("rejects too many objects and attachments", () => {
  assertTooComplex(binary(`%PDF-1.7\n${"1 0 obj null endobj\n".repeat(200_000)}trailer`), /pdfKeywords/);
  assertTooComplex(pdfWith(...Array<PdfObject>(201).fill(attached(deflateSync("x"), FLATE))), /pdfFiles/);
});

test("rejects a decompression bomb", () => {
  const bomb = attached(deflateSync(Buffer.concat([SEALED], 10 * MIB)), FLATE);
  assertTooComplex(pdfWith(...Array<PdfObject>(10).fill(bomb)), /inflatedBytes/);
});

test("the clock stops only long decompression", () => {
  let now = 0;
  const slow = (): Budget => new Budget(() => (now += 2000));
  assert.throws(() => findEvidence(pdfWith(attached(emptyBlocks(MIB), FLATE)), slow()), { message: /too slow/ });
  assert.ok(PROOF.equals(findEvidence(pdfWith(attached(deflateSync(PROOF), FLATE)), slow()).proof));
});
