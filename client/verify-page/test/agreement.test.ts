// The page and `fairpost verify` say the same of whole proofs: vectors, released files, and mutations of them.

import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { test } from "node:test";

import { agreed, exitCode } from "./command.ts";
import {
  armored,
  file,
  findSealed,
  mutations,
  outcomeOf,
  PDF,
  PEOPLE,
  PROOF,
  ROOT,
  SEALED_MAIL,
  summary,
  TRUST,
  vector,
  VECTOR_TRUST,
  vectors,
} from "./support.ts";

for (const [name, field] of Object.entries({ proof: "proof", posting: "posting_proof", misconduct: "misconduct" })) {
  test(`agrees on the vectors of ${name}`, async () => {
    for (const one of vectors(name)) {
      const trust = "trust" in one.fields ? armored(vector("trust", one.text("trust")).bytes("trust")) : VECTOR_TRUST;
      const outcome = await agreed(one.name, { trust, evidence: one.bytes(field), mail: one.optional("mail") });
      assert.equal(outcome.kind !== "problem", one.valid, one.name);
    }
  });
}

test("agrees on the vectors of trust", async () => {
  const evidence = vector("proof", "refused").bytes("proof");
  for (const one of vectors("trust")) {
    const outcome = await agreed(one.name, { trust: armored(one.bytes("trust")), evidence });
    assert.equal(outcome.kind !== "problem" || outcome.slot !== "trust", one.valid, one.name);
  }
});

for (const release of readdirSync(`${ROOT}tests/released`).filter((name) => /^[0-9a-f]+$/.test(name))) {
  test(`agrees on the proofs released with ${release}`, async () => {
    const people = `tests/released/${release}/people`;
    const trust = file(`${people}/${readdirSync(ROOT + people).find((name) => name.endsWith(".trust")) ?? "*.trust"}`);
    const rows =
      file(`${people}/proofs/expected.txt`)
        .toString()
        .match(/^[^#\n].*/gm) ?? [];
    assert.equal(rows.length, readdirSync(`${ROOT}${people}/proofs`).length - 1);
    for (const [name = "", alone, withMail, proves] of rows.map((row) => row.split(" "))) {
      const evidence = file(`${people}/proofs/${name}`);
      const outcome = await agreed(name, { trust, evidence });
      assert.equal(exitCode(outcome), Number(alone), name);
      assert.equal(outcome.kind === "verdict" ? outcome.verdict : outcome.kind, proves, name);
      if (summary(outcome) === "shown") assert.ok("letter" in outcome && outcome.letter?.sections.length, name);
      const mail = `${people}/mails/${name.replace(/\..*/, "")}.eml`;
      assert.equal(existsSync(ROOT + mail), withMail !== "-", name);
      if (withMail === "-") continue;
      assert.equal(exitCode(await agreed(name, { trust, evidence, mail: file(mail) })), Number(withMail), name);
    }
  });
}

test("agrees on mutated proofs, and accepts none", async () => {
  const originals = [
    { trust: TRUST, evidence: PROOF, mail: SEALED_MAIL },
    { trust: TRUST, evidence: file(`${PEOPLE}/proofs/e0-refused.proof`) },
    { trust: TRUST, evidence: file(`${PEOPLE}/proofs/e0-open-1.posting`) },
    { trust: VECTOR_TRUST, evidence: vector("proof", "direct-expired").bytes("proof") },
    { trust: VECTOR_TRUST, evidence: vector("misconduct", "two-verdicts").bytes("misconduct") },
  ];
  for (const original of originals) {
    for (const [name, evidence] of mutations(original.evidence)) {
      assert.equal((await agreed(name, { ...original, evidence })).kind, "problem", name);
    }
  }
});

test("agrees on mutated sealed mails", async () => {
  for (const [name, mail] of mutations(Buffer.from(findSealed(SEALED_MAIL)))) {
    await agreed(name, { trust: TRUST, evidence: PROOF, mail });
  }
});

test("a mutated PDF never proves anything else", async () => {
  // Where only the PDF's structure is damaged, the two may differ in whether they still find the files.
  const original = await outcomeOf({ trust: TRUST, evidence: PDF });
  for (const [name, evidence] of mutations(PDF)) {
    const outcome = await outcomeOf({ trust: TRUST, evidence });
    if (outcome.kind === "problem") continue;
    const expected =
      summary(outcome) === "absent" ? { ...original, content: { state: "absent" }, letter: undefined } : original;
    assert.deepEqual(outcome, expected, name);
  }
});
