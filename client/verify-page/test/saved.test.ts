// Files as people save them: the result of `fairpost verify`, or a message that names the cause.

import assert from "node:assert/strict";
import { test } from "node:test";

import { findEvidence, findTrust } from "../src/files/find.ts";
import { MAX_FILE } from "../src/files/limits.ts";
import { subjectOf } from "../src/files/subject.ts";
import { readFiles } from "../src/files/read.ts";
import { judge } from "../src/judge.ts";
import { agreed, fairpostVerify } from "./command.ts";
import { pdfWith } from "./pdfs.ts";
import * as given from "./support.ts";

const { findSealed, attachment, base64, binary, multipart, outcomeOf, PDF, PROOF, SEALED_MAIL, summary, TRUST } = given;

const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, "utf16le");

const quotedPrintable = (bytes: Buffer): string =>
  "Content-Transfer-Encoding: quoted-printable\r\n\r\n" +
  bytes
    .toString("latin1")
    .replace(/[^!-<>-~]/g, (byte) => `=${binary(byte).toString("hex").toUpperCase()}`)
    .replace(/(=..|.){1,24}/g, "$&=\r\n");

/** What editors, shells and mail programs make of a text. */
function savedTexts(bytes: Buffer): [string, Buffer][] {
  const text = bytes.toString().replaceAll("\r\n", "\n");
  return Object.entries({
    LF: Buffer.from(text),
    CRLF: Buffer.from(text.replaceAll("\n", "\r\n")),
    CR: Buffer.from(text.replaceAll("\n", "\r")),
    "CR CR LF": Buffer.from(text.replaceAll("\n", "\r\r\n")),
    BOM: Buffer.from(`\ufeff${text}`),
    "UTF-16LE": utf16(text),
    "UTF-16BE": utf16(text).swap16(),
    "UTF-16 without BOM": utf16(text).subarray(2),
    quoted: Buffer.from(`See below.\n\n> ${text.replaceAll("\n", "\n> ")}`),
    "no-break spaces": Buffer.from(text.replaceAll("\n", "\u00a0\n\u00a0")),
    "double-spaced": Buffer.from(text.replaceAll("\n", "\n\n")),
    attached: multipart(attachment(bytes)),
    "attached in UTF-16": multipart(attachment(utf16(text))),
    "quoted-printable": multipart(quotedPrintable(bytes)),
  });
}

/** The page reads these forms too, and the command asks to save them again. */
const PAGE_ONLY_FORMS = ["CR", "UTF-16 without BOM", "dashes"];

test("finds a trust file however it was saved", () => {
  const lines = TRUST.toString().replaceAll("\n", "<br>\r\n").replace(" ", "&nbsp;");
  const html = `Content-Type: text/html\r\n\r\n<p>${lines}</p>`;
  const dashes = Buffer.from(TRUST.toString().replaceAll("-----", "\u2014\u2013"));
  for (const [form, trust] of [...savedTexts(TRUST), ...Object.entries({ html: multipart(html), dashes })]) {
    assert.deepEqual(findTrust(trust), findTrust(TRUST), form);
    if (PAGE_ONLY_FORMS.includes(form)) continue;
    assert.equal(fairpostVerify({ trust, evidence: PROOF }).code, 5, form);
  }
});

test("finds a sealed mail however it was saved", () => {
  for (const [form, mail] of savedTexts(SEALED_MAIL)) {
    assert.deepEqual(findSealed(mail), findSealed(SEALED_MAIL), form);
    if (PAGE_ONLY_FORMS.includes(form)) continue;
    assert.equal(fairpostVerify({ trust: TRUST, evidence: PROOF, mail }).code, 0, form);
  }
});

test("finds a certificate in a saved mail", () => {
  const mail = multipart("\r\nSee the attachments.", attachment(pdfWith()), attachment(PDF));
  for (const [form, evidence] of [...savedTexts(mail), ["base64 alone", binary(base64(PDF))] as const]) {
    assert.deepEqual(findEvidence(evidence), findEvidence(new Uint8Array(PDF)), form);
    if (PAGE_ONLY_FORMS.includes(form)) continue;
    assert.equal(fairpostVerify({ trust: TRUST, evidence }).code, 0, form);
  }
});

test("finds a proof in a saved mail", async () => {
  const mail = multipart(attachment(PROOF));
  const forms = {
    base64: mail,
    "UTF-16": utf16(mail.toString()),
    twice: multipart(attachment(PROOF), attachment(PROOF)),
    forwarded: binary(`Content-Type: message/rfc822\r\n\r\n${mail.toString()}`),
    "quoted-printable": multipart(quotedPrintable(PROOF)),
    binary: multipart(`Content-Transfer-Encoding: binary\r\n\r\n${PROOF.toString("latin1")}`),
  };
  for (const [form, evidence] of Object.entries(forms)) {
    assert.equal(summary(await agreed(form, { trust: TRUST, evidence })), "absent", form);
  }
});

test("a footer is not part of the attachment", () => {
  const sealed = Buffer.concat([binary("FPSEAL1\n")], 300);
  assert.ok(sealed.equals(findSealed(binary(`${base64(sealed)}\r\nThanks\r\nAnna\r\n`))));
});

test("names why a file is no proof", async () => {
  const text = PROOF.toString("latin1");
  const cases: [string, Buffer][] = [
    ["empty", binary("")],
    ["noProof", binary("Dear judge,")],
    ["proofAsText", given.armored(PROOF, "FAIRPOST PROOF")],
    ["proofAsText", utf16(text)],
    ["proofAsText", Buffer.concat([Buffer.from("\ufeff"), PROOF])],
    ["proofAsText", Buffer.from(text)],
    ["damagedProof", binary(text.replaceAll("\n", "\r\n"))],
    ["damagedProof", binary(`${text}\r\n`)],
    ["isTrust", TRUST],
    ["isSealed", SEALED_MAIL],
    ["zip", binary("PK\x03\x04")],
    ["outlook", Buffer.from("d0cf11e0a1b11ae1", "hex")],
    ["several", multipart(attachment(PROOF), attachment(given.file(`${given.PEOPLE}/proofs/e0-refused.proof`)))],
  ];
  for (const [cause, evidence] of cases) assert.equal(summary(await agreed(cause, { trust: TRUST, evidence })), cause);
});

test("names why there is no sealed mail", () => {
  assert.throws(() => findSealed(given.ORIGINAL), { reason: "noSealed" });
  assert.throws(() => findSealed(binary("RlBTRUFMMQ, and no more\n")), { reason: "noSealed" });
  for (const name of ["winmail", "gateway-signed"]) {
    assert.throws(() => findSealed(given.file(`client/tests/promises/saved/${name}.eml`)), { reason: "wrapped" });
  }
});

test("a proof never supplies its own trust", async () => {
  const together = multipart(attachment(PDF), attachment(TRUST));
  for (const evidence of [PDF, PROOF, together, Buffer.concat([PDF, TRUST])]) {
    assert.equal(summary(await outcomeOf({ evidence })), "noTrust");
    assert.equal(summary(await outcomeOf({ evidence, trust: given.FOREIGN_TRUST })), "otherCluster");
    assert.equal(summary(await outcomeOf({ evidence, trust: evidence })), "trustWithProof");
  }
});

test("the user's trust file replaces the provider's", async () => {
  const provider = given.FOREIGN_TRUST.toString() + TRUST.toString();
  const withTrust = async (trust?: Buffer): Promise<string> =>
    summary(await outcomeOf({ trust, evidence: PDF }, provider));
  assert.equal(await withTrust(), "shown");
  assert.equal(await withTrust(given.FOREIGN_TRUST), "otherCluster");
  assert.equal(await withTrust(TRUST.subarray(0, 500)), "damagedTrust");
  assert.equal(await withTrust(given.ORIGINAL), "notTrust");
  assert.equal(await withTrust(binary(provider)), "several");
});

test("rejects a huge file without reading it", async () => {
  const huge = { size: MAX_FILE + 1, arrayBuffer: () => assert.fail("it was read") } as unknown as Blob;
  const { outcome } = await judge({ ...(await readFiles({ evidence: huge })), providerTrust: "" });
  assert.equal(outcome && summary(outcome), "tooLarge");
});

test("rejects too many lines and parts", () => {
  assert.throws(() => findEvidence(Buffer.alloc(4_000_000, "\n")), { reason: "tooComplex", message: /lines/ });
  assert.throws(() => findEvidence(binary("JVBERi0=\n".repeat(3000))), { reason: "tooComplex", message: /parts/ });
});

test("decodes the subject, if there is one", () => {
  const subject = (header: string): string | undefined => subjectOf(Buffer.from(`${header}\r\n\r\nSubject: body\r\n`));
  assert.equal(subject("To: b@c\r\nsubject: Kündigung\r\n zum Juni"), "Kündigung zum Juni");
  assert.equal(subject("Subject: Re: =?iso-8859-1?Q?K=FCndigung_zum?= Juni"), "Re: Kündigung zum Juni");
  assert.equal(subject("Subject: =?utf-8?B?S8M=?=\r\n =?utf-8?B?vG5kaWd1bmc=?="), "Kündigung");
  assert.equal(subject("Subject: =?unknown?Q?a?="), "=?unknown?Q?a?=");
  assert.equal(subject("Subject: one\r\nSubject: two"), undefined);
  assert.equal(subject("To: b@c"), undefined);
});
