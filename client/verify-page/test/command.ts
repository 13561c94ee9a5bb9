// Holds the page against the built `fairpost verify`.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

import type { Finding, Identification, PostingFinding, Problem, TrustedCa, VerdictFinding } from "../src/report.ts";
import { type Files, listedFiles, outcomeOf, ROOT, summary } from "./support.ts";

const FAIRPOST = resolve(
  ROOT,
  process.env.FAIRPOST_BIN ?? `${process.env.CARGO_TARGET_DIR ?? "target"}/debug/fairpost`,
);

interface Sheet {
  steps?: { name: string; result: string }[];
  finding?: Record<string, unknown>;
  posting?: { posted: string } | null;
  seal?: { status: string; revision_status: string } | null;
  mail?: { attachments: unknown[] | null } | null;
  confirmation?: { ca: unknown } | null;
  [field: string]: unknown;
}

interface Answer {
  code: number | null;
  sheet: Sheet;
  mail: Buffer | undefined;
}

/** The step of `fairpost verify` that fails for each of these causes. */
const STEPS: Record<string, string> = {
  ...{ trust: "trust", nro: "NRO", evidence: "evidence", votes: "certificate", token: "token", opening: "opening" },
  ...{ otherMail: "opening", garbage: "opening", noFraud: "opening", fraudUnseen: "opening" },
};

export function exitCode(outcome: Finding | Problem): number {
  if (outcome.kind === "problem") return 4;
  return { absent: 5, locked: 5, fraud: 6 }[summary(outcome)] ?? 0;
}

export function fairpostVerify(files: Files, wantsMail = false): Answer {
  assert.ok(existsSync(FAIRPOST), `${FAIRPOST} is missing: run \`make build\`, or set FAIRPOST_BIN`);
  const cwd = mkdtempSync(join(tmpdir(), "verify-page-"));
  try {
    for (const slot of ["trust", "evidence", "mail"] as const) writeFileSync(join(cwd, slot), files[slot] ?? "");
    const options = [
      ...(files.mail ? [files.isOpening ? "--opening" : "--mail", "mail"] : []),
      ...(wantsMail ? ["--output", "opened"] : []),
    ];
    const { status, stdout } = spawnSync(
      FAIRPOST,
      ["verify", "-o", "json", "--cluster", "trust", ...options, "evidence"],
      {
        cwd,
        encoding: "utf8",
      },
    );
    const mail = existsSync(join(cwd, "opened")) ? readFileSync(join(cwd, "opened")) : undefined;
    return { code: status, sheet: JSON.parse(stdout || "{}") as Sheet, mail };
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

/** Requires the same result from both: the same facts and mail, or a rejection at the same step. */
export async function agreed(name: string, files: Files): Promise<Finding | Problem> {
  const outcome = await outcomeOf(files);
  const committed = "committed" in outcome ? outcome.committed : undefined;
  const { code, sheet, mail } = fairpostVerify(files, summary(outcome) === "shown" || !!committed);
  const message = `${name}: the page says ${outcome.kind === "problem" ? JSON.stringify(outcome) : summary(outcome)}`;
  if (outcome.kind === "problem") {
    // The command ends with 1 where it finds no single proof, mail or trust file.
    assert.ok(code === 4 || code === 1, `${message}, the command ${String(code)}`);
    const failed = sheet.steps?.find(({ result }) => result === "failed")?.name;
    if (sheet.steps && outcome.cause !== "otherCluster") assert.equal(STEPS[outcome.cause], failed, message);
    return outcome;
  }
  assert.equal(exitCode(outcome), code, message);
  const theirs = sheet.finding ?? sheet;
  for (const [field, value] of Object.entries(facts(outcome)))
    assert.deepEqual(value, theirs[field], `${name}: ${field}`);
  if (outcome.kind === "verdict" && outcome.content.state === "shown")
    assert.ok(mail?.equals(outcome.content.mail), name);
  assert.equal(!!sheet.commitment, !!committed, name);
  if (committed) assert.ok(mail?.equals(committed.mail), name);
  if (outcome.kind === "verdict") {
    assert.equal(outcome.posted, sheet.posting ? Date.parse(sheet.posting.posted) : undefined, name);
    const stated = outcome.authentication && { ...outcome.authentication, name: outcome.authentication.name ?? null };
    assert.deepEqual(stated ?? null, sheet.authentication, name);
  }
  if (outcome.kind !== "misconduct") agreeOnDetails(outcome, sheet, name);
  if (outcome.kind === "misconduct") {
    const { culprit } = outcome;
    const expected = typeof culprit === "string" ? `${culprit} (identity` : `at least ${culprit} members`;
    assert.ok(String(sheet.culprit).startsWith(expected), name);
  }
  return outcome;
}

function agreeOnDetails(finding: VerdictFinding | PostingFinding, sheet: Sheet, message: string): void {
  const { recipient, confirmation } = finding.kind === "verdict" ? finding : {};
  const ca = ({ name, fingerprint, domains, operator }: TrustedCa): object => ({
    name,
    fingerprint,
    domains: domains ?? null,
    ...(operator && { operator_id: operator }),
  });
  const party = (one: Identification): object => ({ ca: ca(one.ca), bypasses_domain_ca: one.bypassesDomainCa });
  const parties = { sender: party(finding.sender), recipient: recipient ? party(recipient) : null };
  assert.deepEqual({ ...parties, same_ca: finding.sender.ca.key === recipient?.ca.key }, sheet.identification, message);
  assert.deepEqual(
    confirmation && ("ca" in confirmation ? ca(confirmation.ca) : null),
    sheet.confirmation?.ca,
    message,
  );
  const attachments = listedFiles(finding.letter);
  assert.deepEqual(attachments ?? [], sheet.mail?.attachments ?? [], message);
}

/** A finding in the terms of the command's JSON. */
function facts(finding: Finding): Record<string, unknown> {
  if (finding.kind === "misconduct") return { subject: finding.subject };
  const time = (millis: number): string => new Date(millis).toISOString().replace(".000", "");
  const { from, to, exchange, cluster, servers } = finding;
  const times = { created: time(finding.created), expires: time(finding.expires) };
  const common = { from, to, exchange, cluster: cluster.id, epoch: cluster.epoch, ...times };
  if (finding.kind === "posting") return { ...common, posted: time(finding.time), witnesses: servers };
  const content = { shown: "shown", absent: "not shown", locked: "not shown", shut: "none", fraud: "fraud" };
  const { verdict } = finding;
  return { ...common, verdict, recorded: time(finding.time), voters: servers, content: content[finding.content.state] };
}
