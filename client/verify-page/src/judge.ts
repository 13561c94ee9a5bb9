// From the user's files to a report: the counterpart of `fairpost verify`.

import { ascii, type Bytes, utf8 } from "./bytes.ts";
import { checking, Rejection } from "./errors.ts";
import { trustBlocks } from "./files/armor.ts";
import { letterOf } from "./files/attachments.ts";
import { combine, type Evidence } from "./files/combine.ts";
import { findContent, findEvidence, findTrust } from "./files/find.ts";
import { Budget } from "./files/limits.ts";
import { sealOf } from "./files/seal.ts";
import { verifyMisconduct } from "./protocol/misconduct.ts";
import { checkOpening, exchangeOf } from "./protocol/opening.ts";
import { verifyPosting } from "./protocol/posting.ts";
import { parseTrust, type Trust } from "./protocol/trust.ts";
import { verifyVerdict } from "./protocol/verdict.ts";
import { clusterFacts } from "./protocol/view.ts";
import type { FileContent, Finding, PostingFinding, Report, Request, Slot, VerdictFinding } from "./report.ts";

export async function judge({ files, moreEvidence = [], providerTrust }: Request): Promise<Report> {
  const report: Report = { trusted: [], outcome: undefined, seals: [] };
  let slot: Slot = "trust";
  try {
    const trusted = await loadTrust(files.trust, providerTrust);
    report.trusted = trusted.map(({ newest }) => clusterFacts(newest));
    if (!files.evidence) return report;
    slot = "evidence";
    const evidence = readTogether([files.evidence, ...moreEvidence]);
    slot = "mail";
    const content = files.mail && findContent(bytesOf(files.mail));
    report.seals = await Promise.all([...evidence.pdfs, ...(content?.pdfs ?? [])].map(sealOf));
    slot = "evidence";
    const finding = await verify(evidence.proof, trusted, content?.sealed ?? evidence.sealed);
    if (finding.kind === "verdict" && evidence.posting)
      finding.posted = await postedTime(evidence.posting, trusted, finding);
    if (finding.kind !== "misconduct") {
      for (const other of evidence.others) await checkOther(other, trusted, finding);
      const given = content?.openings.find((one) => exchangeOf(one) === finding.exchange) ?? content?.openings[0];
      const opening = given ?? evidence.opening;
      if (given) slot = "mail";
      if (opening) finding.committed = await checking("commitment", () => checkOpening(opening, finding));
      const shown =
        finding.kind === "verdict" && finding.content.state === "shown" ? finding.content : finding.committed;
      finding.letter = shown && letterOf(shown.mail);
    }
    report.outcome = finding;
  } catch (error) {
    const [cause, detail] =
      error instanceof Rejection ? [error.reason, error.message] : ["failure" as const, String(error)];
    report.outcome = { kind: "problem", cause, slot, detail };
  }
  return report;
}

/** A trust file that cannot be read is an error: falling back to the provider's would overrule the user. */
async function loadTrust(file: FileContent | undefined, providerTrust: string): Promise<Trust[]> {
  const blocks = file ? [findTrust(bytesOf(file))] : trustBlocks(utf8(providerTrust), new Budget());
  return checking("damagedTrust", () => Promise.all(blocks.map((block) => parseTrust(block ?? new Uint8Array()))));
}

function verify(proof: Bytes, trusted: Trust[], sealed: Bytes | undefined): Promise<Finding> {
  const format = ascii(proof.subarray(3, 32));
  if (format.startsWith("fairpost/posted/")) return verifyPosting(proof, trusted, sealed);
  if (format.startsWith("fairpost/misconduct/")) return verifyMisconduct(proof, trusted);
  return verifyVerdict(proof, trusted, sealed);
}

/** Whatever is wrong with the posting, it does not refute the verdict. */
async function postedTime(posting: Bytes, trusted: Trust[], verdict: VerdictFinding): Promise<number> {
  const { exchange, time } = await verifyPosting(posting, trusted).catch((error: unknown) => {
    throw error instanceof Rejection ? new Rejection("otherPosting", error.message) : error;
  });
  if (exchange !== verdict.exchange) throw new Rejection("otherPosting", "it is for another exchange");
  return time;
}

/** A forged proof must not pass along with a valid one. */
async function checkOther(proof: Bytes, trusted: Trust[], main: VerdictFinding | PostingFinding): Promise<void> {
  const other = await verify(proof, trusted, undefined).catch((error: unknown) => {
    throw error instanceof Rejection ? new Rejection("otherProof", error.message) : error;
  });
  const contradicts = other.kind === "verdict" && main.kind === "verdict" && other.verdict !== main.verdict;
  if (other.kind === "misconduct" || other.exchange !== main.exchange || contradicts) throw new Rejection("otherProof");
}

function readTogether(files: FileContent[]): Evidence {
  const budget = new Budget();
  return combine(files.map((file) => findEvidence(bytesOf(file), budget)));
}

function bytesOf(file: FileContent): Bytes {
  if ("cause" in file) throw new Rejection(file.cause, file.detail);
  return file;
}
