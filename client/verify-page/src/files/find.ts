// Finds the proof, the sealed mail or the trust file in whatever the user saved, or names why there is none.

import { ascii, type Bytes } from "../bytes.ts";
import { type Cause, Rejection } from "../errors.ts";
import { trustBlocks } from "./armor.ts";
import { canCombine, combine, type Evidence, single } from "./combine.ts";
import { HEAD, isClosed, kindOf } from "./kind.ts";
import { Budget, MAX_ARMOR, MAX_PROOF } from "./limits.ts";
import { pieces } from "./mail.ts";
import { embeddedFiles } from "./pdf.ts";
import { normalize } from "./text.ts";

/** A proof's format tag, as it is and in base64. */
const PROOF_AS_TEXT = /fairpost\/(proof|fraud|posted|misconduct)\/v|ZmFpcnBvc3Qv(cHJvb2Yv|ZnJhdWQv|cG9zdGVk|bWlzY29u)/;

export function findEvidence(file: Bytes, budget = new Budget()): Evidence {
  const all = [...pieces(file, budget)];
  const bare = (kindOf(file) === "posting" ? [untagged(file)] : ofKind(all, "proof")).map((proof) =>
    evidenceIn([proof], []),
  );
  const { certificates, problem } = inPdfs(all, budget);
  // An attached proof says which mail is meant, whatever other documents come with it.
  const found = [...bare, ...certificates.filter(({ proof }) => !bare[0] || canCombine(bare[0].proof, proof))];
  if (found.length === 0) throw problem ?? new Rejection(whyNoProof(file, all));
  return combine(found);
}

function evidenceIn(files: Bytes[], pdfs: Evidence["pdfs"]): Evidence {
  const [proof = new Uint8Array(), tagged, sealed, opening] = ["proof", "posting", "sealed", "opening"].map((kind) =>
    single(ofKind(files, kind)),
  );
  if (Math.max(proof.length, tagged?.length ?? 0) > MAX_PROOF) throw new Rejection("tooLarge");
  return { proof, posting: tagged && untagged(tagged), sealed, opening, others: [], pdfs };
}

const untagged = (posting: Bytes): Bytes => posting.subarray(3);

/** The sealed mail, or else openings: bare, attached, or inside a certificate. */
export function findContent(file: Bytes): { sealed?: Bytes; openings: Bytes[]; pdfs?: Evidence["pdfs"] } {
  const budget = new Budget();
  const all = [...pieces(file, budget)];
  const attached = ofKind(all, "opening");
  if (attached.length > 0) return { openings: attached };
  const sealed = single(ofKind(all, "sealed"));
  if (sealed) return { sealed, openings: [] };
  const { certificates } = inPdfs(all, budget);
  const openings = certificates.flatMap(({ opening }) => opening ?? []);
  if (openings.length === 0) throw new Rejection(all.map(kindOf).find(isClosed) ?? "noSealed");
  return { openings, pdfs: certificates.flatMap(({ pdfs }) => pdfs) };
}

export function findTrust(file: Bytes): Bytes {
  if (file.length > MAX_ARMOR) throw new Rejection("tooLarge");
  const budget = new Budget();
  const all = [...pieces(file, budget)];
  // Whoever presents a proof must not also choose the cluster by which it is judged.
  if (ofKind(all, "proof").length > 0 || inPdfs(all, budget).certificates.length > 0)
    throw new Rejection("trustWithProof");
  const blocks = all.filter((piece) => !kindOf(piece)).flatMap((piece) => trustBlocks(piece, budget));
  const trust = single(blocks.filter((block) => block !== undefined));
  if (!trust) throw new Rejection(blocks.length > 0 ? "damagedTrust" : (all.map(kindOf).find(isClosed) ?? "notTrust"));
  return trust;
}

interface InPdfs {
  certificates: Evidence[];
  problem?: Rejection;
}

/** A mail may carry other PDFs beside the certificate, so their problems count only if there is none. */
function inPdfs(all: Bytes[], budget: Budget): InPdfs {
  const found: InPdfs = { certificates: [] };
  for (const pdf of ofKind(all, "pdf")) {
    try {
      const { files, ranges } = embeddedFiles(pdf, budget);
      found.certificates.push(evidenceIn(files, [{ file: pdf, ranges }]));
    } catch (error) {
      if (!(error instanceof Rejection) || ["tooComplex", "several"].includes(error.reason)) throw error;
      found.problem ??= error;
    }
  }
  return found;
}

function whyNoProof(file: Bytes, all: Bytes[]): Cause {
  const head = ascii(normalize(file.subarray(0, HEAD)));
  if (ofKind(all, "sealed").length > 0) return "isSealed";
  if (ofKind(all, "opening").length > 0) return "isOpening";
  if (head.includes("FAIRPOST CLUSTER TRUST")) return "isTrust";
  if (PROOF_AS_TEXT.test(head)) return "proofAsText";
  if (head.includes("%PDF-")) return "pdfDamaged";
  return all.map(kindOf).find(isClosed) ?? "noProof";
}

const ofKind = (all: Bytes[], kind: string): Bytes[] => all.filter((piece) => kindOf(piece) === kind);
