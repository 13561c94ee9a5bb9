// Fixtures, and the page's verifier called as the worker calls it.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { findContent } from "../src/files/find.ts";
import { readFiles } from "../src/files/read.ts";
import { judge } from "../src/judge.ts";
import type { Finding, Letter, Problem, Slot } from "../src/report.ts";

export const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
export const PEOPLE = "tests/released/2a01ecd/people";

export const file = (path: string): Buffer => readFileSync(ROOT + path);
export const binary = (text: string): Buffer => Buffer.from(text, "latin1");

export const TRUST = file(`${PEOPLE}/epoch-0.trust`);
export const FOREIGN_TRUST = file("tests/released/8b220a6/people/cluster.trust");
export const PDF = file(`${PEOPLE}/proofs/e1-released-cmp2.pdf`);
export const PROOF = file(`${PEOPLE}/proofs/e1-released-cmp2.proof`);
export const SEALED_MAIL = file(`${PEOPLE}/mails/e1-released-cmp2.eml`);
export const ORIGINAL = file(`${PEOPLE}/originals/e1-released-cmp2.eml`);

export class Vector {
  readonly name: string;
  readonly valid: boolean;
  readonly fields: Record<string, unknown>;

  constructor(fields: Record<string, unknown>) {
    this.fields = fields;
    this.name = this.text("name");
    this.valid = fields.valid === true;
  }

  text(field: string): string {
    assert.ok(field in this.fields, `no field ${field}`);
    return String(this.fields[field]);
  }

  optional(field: string): Buffer | undefined {
    const value = this.fields[field];
    return typeof value === "string" ? Buffer.from(value, "hex") : undefined;
  }

  bytes(field: string): Buffer {
    return Buffer.from(this.text(field), "hex");
  }

  list(field: string): Buffer[] {
    return (this.fields[field] as string[]).map((item) => Buffer.from(item, "hex"));
  }
}

export function vectors(name: string, directory = "proto"): Vector[] {
  const all = JSON.parse(file(`${directory}/vectors/${name}.json`).toString()) as Record<string, unknown>[];
  assert.ok(all.length > 0);
  return all.map((fields) => new Vector(fields));
}

export const vector = (name: string, wanted: string): Vector =>
  vectors(name).find((one) => one.name === wanted) ?? assert.fail(`${name} has no ${wanted}`);

export const base64 = (bytes: Uint8Array): string =>
  Buffer.from(bytes)
    .toString("base64")
    .replace(/.{1,76}/g, "$&\r\n");

export const armored = (bytes: Uint8Array, label = "FAIRPOST CLUSTER TRUST"): Buffer =>
  binary(`-----BEGIN ${label}-----\n${base64(bytes)}-----END ${label}-----\n`);

export const VECTOR_TRUST = armored(vector("trust", "genesis").bytes("trust"));

/** The command has two flags for the third file, so `isOpening` says which. */
export type Files = Partial<Record<Slot, Buffer>> & { isOpening?: boolean };

export const input = (name: string): Buffer => file(`client/verify-page/test/inputs/${name}`);

export const findSealed = (mail: Uint8Array): Uint8Array => findContent(mail).sealed ?? assert.fail("no sealed mail");

export async function outcomeOf(files: Files, providerTrust = ""): Promise<Finding | Problem> {
  const blob = (bytes: Buffer | undefined): Blob | undefined => bytes && new Blob([new Uint8Array(bytes)]);
  const blobs = { trust: blob(files.trust), evidence: blob(files.evidence), mail: blob(files.mail) };
  const { outcome } = await judge({ ...(await readFiles(blobs)), providerTrust });
  assert.ok(outcome);
  assert.ok(outcome.kind !== "problem" || outcome.cause !== "failure", JSON.stringify(outcome));
  return outcome;
}

/** One word: the cause of a problem, the state of a verdict's content, or the kind of another finding. */
export const summary = (outcome: Finding | Problem): string =>
  outcome.kind === "problem" ? outcome.cause : outcome.kind === "verdict" ? outcome.content.state : outcome.kind;

/** The attachments in the terms of the command's JSON. */
export const listedFiles = (letter: Letter | undefined): object[] | undefined =>
  letter?.attachments.map(({ name, content, sha256 }) => ({ name: name ?? null, bytes: content.length, sha256 }));

/** A mail with these parts, each with its header. */
export const multipart = (...parts: string[]): Buffer =>
  binary(
    `From: anna@example.org\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed;\r\n boundary="b"\r\n\r\n` +
      `${parts.map((part) => `--b\r\n${part}\r\n`).join("")}--b--\r\n`,
  );

export const attachment = (bytes: Uint8Array): string =>
  `Content-Type: application/octet-stream\r\nContent-Transfer-Encoding: base64\r\n\r\n${base64(bytes)}`;

/** Bit flips, deletions, insertions and truncations, the same in every run. MUTATIONS asks for more. */
export function* mutations(bytes: Buffer, rounds = 12): Generator<[string, Buffer]> {
  for (let round = 0; round < Number(process.env.MUTATIONS ?? rounds); round++) {
    const random = createHash("sha256").update(bytes).update(String(round)).digest();
    const at = random.readUInt32BE() % bytes.length;
    const [before, after] = [bytes.subarray(0, at), bytes.subarray(at + 1)];
    const flipped = [before, Buffer.of(bytes.readUInt8(at) ^ (1 << (random.readUInt8(4) % 8))), after];
    const others = [[before, after], [before, random.subarray(5, 6), bytes.subarray(at)], [before]];
    yield [`round ${round}, byte ${at}`, Buffer.concat(others[round % 12] ?? flipped)];
  }
}
