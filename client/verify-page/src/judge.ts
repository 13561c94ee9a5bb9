// From the user's files to a report: the counterpart of `fairpost verify`.

import { ascii, type Bytes, utf8 } from "./bytes.ts";
import { checking, Rejection } from "./errors.ts";
import { trustBlocks } from "./files/armor.ts";
import { findEvidence, findSealed, findTrust } from "./files/find.ts";
import { Budget, MAX_FILE } from "./files/limits.ts";
import { verifyMisconduct } from "./protocol/misconduct.ts";
import { verifyPosting } from "./protocol/posting.ts";
import { parseTrust, type Trust } from "./protocol/trust.ts";
import { verifyVerdict } from "./protocol/verdict.ts";
import { clusterFacts } from "./protocol/view.ts";
import type { Finding, Report, Request, Slot } from "./report.ts";

export async function judge({ files, providerTrust }: Request): Promise<Report> {
  const report: Report = { trusted: [], outcome: undefined, isPdf: false };
  let slot: Slot = "trust";
  try {
    const trusted = await loadTrust(files.trust, providerTrust);
    report.trusted = trusted.map(({ newest }) => clusterFacts(newest));
    if (!files.evidence) return report;
    slot = "evidence";
    const evidence = findEvidence(await read(files.evidence));
    report.isPdf = evidence.isPdf;
    slot = "mail";
    const sealed = files.mail ? findSealed(await read(files.mail)) : evidence.sealed;
    slot = "evidence";
    report.outcome = await verify(evidence.proof, trusted, sealed);
  } catch (error) {
    const [cause, detail] =
      error instanceof Rejection ? [error.reason, error.message] : ["failure" as const, String(error)];
    report.outcome = { kind: "problem", cause, slot, detail };
  }
  return report;
}

/** A trust file that cannot be read is an error: falling back to the provider's would overrule the user. */
async function loadTrust(file: Blob | undefined, providerTrust: string): Promise<Trust[]> {
  const blocks = file ? [findTrust(await read(file))] : trustBlocks(utf8(providerTrust), new Budget());
  return checking("damagedTrust", () => Promise.all(blocks.map((block) => parseTrust(block ?? new Uint8Array()))));
}

function verify(proof: Bytes, trusted: Trust[], sealed: Bytes | undefined): Promise<Finding> {
  const format = ascii(proof.subarray(3, 32));
  if (format.startsWith("fairpost/posted/")) return verifyPosting(proof, trusted, sealed);
  if (format.startsWith("fairpost/misconduct/")) return verifyMisconduct(proof, trusted);
  return verifyVerdict(proof, trusted, sealed);
}

async function read(file: Blob): Promise<Bytes> {
  if (file.size > MAX_FILE) throw new Rejection("tooLarge");
  if (file.size === 0) throw new Rejection("empty");
  try {
    return new Uint8Array(await file.arrayBuffer());
  } catch (error) {
    throw new Rejection("unreadable", String(error));
  }
}
