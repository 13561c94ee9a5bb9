// Seals with the certificates that providers buy, and with later revisions. The SDK's tests hold pyHanko against the
// same files.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { findEvidence } from "../src/files/find.ts";
import { sealOf } from "../src/files/seal.ts";
import type { Seal } from "../src/report.ts";
import { fairpostVerify } from "./command.ts";
import { attached, updated } from "./pdfs.ts";
import { binary, input, PROOF } from "./support.ts";

const trust = input("seals/cluster.trust");
const sealIn = (pdf: Buffer): Promise<Seal> => sealOf(findEvidence(pdf).pdfs[0] ?? assert.fail());

test("agrees on the sealed revision", async () => {
  for (const [name, length] of [
    ["p521-ca"],
    ["critical-policy"],
    ["tsa-leaf-only"],
    ["ltv", 104_811],
    ["countersigned", 104_811],
  ] as const) {
    const evidence = input(`seals/${name}.pdf`);
    const seal = await sealIn(evidence);
    assert.equal(fairpostVerify({ trust, evidence }).sheet.seal?.revision_status, "intact", name);
    assert.deepEqual(
      [seal.status, "revision" in seal ? seal.revision.length : undefined],
      [length ? "amended" : "intact", length],
    );
  }
});

test("takes the evidence from the sealed revision", async () => {
  const sealed = input("sealed.pdf");
  for (const later of [
    updated(sealed, [attached(PROOF)]),
    Buffer.concat([binary("\r\n"), sealed, binary("\n9 0 obj")]),
  ]) {
    assert.deepEqual(findEvidence(later).proof, findEvidence(sealed).proof);
    const seal = await sealIn(later);
    assert.ok(seal.status === "amended" && sealed.equals(seal.revision));
    assert.equal((await sealIn(binary(later.toString("latin1").replace("Fairpost", "Fairpast")))).status, "broken");
  }
});

test("verifies OpenSSL's signatures with each kind of key", async (context) => {
  const cwd = mkdtempSync(join(tmpdir(), "verify-page-"));
  context.after(() => {
    rmSync(cwd, { recursive: true });
  });
  const openssl = (line: string): Buffer => {
    const { status, stdout, stderr } = spawnSync("openssl", line.split(" "), {
      cwd,
      input: line.startsWith("cms") ? "ab" : "",
    });
    assert.equal(status, 0, String(stderr));
    return stdout;
  };
  const status = async (cms: Buffer): Promise<string> =>
    (await sealOf({ file: binary(`a<${cms.toString("hex")}00>b`), ranges: [[0, 1, 2 * cms.length + 5, 1]] })).status;
  const [curve, pss] = ["ec -pkeyopt ec_paramgen_curve:", "-keyopt rsa_padding_mode:pss -keyopt rsa_pss_saltlen:"];
  for (const [key, digest] of [
    [`${curve}P-256`, "sha224"],
    [`${curve}P-384`, "sha512"],
    [`${curve}P-521`, "sha512"],
    [`${curve}brainpoolP256r1`, "sha256"],
    [`${curve}brainpoolP384r1`, "sha384"],
    [`${curve}brainpoolP512r1`, "sha512"],
    [`${curve}secp256k1`, "sha256"],
    ["rsa:2048", "sha384"],
    ["rsa:2048", `sha256 ${pss}20`],
    ["rsa-pss", `sha512 ${pss}64`],
  ] as const) {
    openssl(`req -x509 -newkey ${key} -nodes -subj /CN=Seal -keyout key -out certificate`);
    const cms = openssl(`cms -sign -binary -outform DER -signer certificate -inkey key -md ${digest}`);
    const forged = Buffer.from(cms.map((byte, place) => (place === cms.length - 1 ? byte ^ 1 : byte)));
    const expected = key.endsWith("k1") ? ["unsupported", "unsupported"] : ["intact", "broken"];
    assert.deepEqual([await status(cms), await status(forged)], expected, key);
  }
});
