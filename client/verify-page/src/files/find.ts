// Finds the proof, the sealed mail or the trust file in whatever the user saved, or names why there is none.

import { ascii, type Bytes, equal } from "../bytes.ts";
import { type Cause, Rejection } from "../errors.ts";
import type { Seal } from "../report.ts";
import { trustBlocks } from "./armor.ts";
import { HEAD, isClosed, kindOf } from "./kind.ts";
import { Budget, MAX_ARMOR, MAX_PROOF } from "./limits.ts";
import { pieces } from "./mail.ts";
import { embeddedFiles } from "./pdf.ts";
import { normalize } from "./text.ts";

/** A proof's format tag, as it is and in base64. */
const PROOF_AS_TEXT = /fairpost\/(proof|fraud|posted|misconduct)\/v|ZmFpcnBvc3Qv(cHJvb2Yv|ZnJhdWQv|cG9zdGVk|bWlzY29u)/;

export interface Evidence {
  proof: Bytes;
  /** What else is inside a delivery certificate. */
  sealed: Bytes | undefined;
  posting: Bytes | undefined;
  opening: Bytes | undefined;
  /** Absent unless the proof was in a PDF. */
  seal: Seal | undefined;
}

export function findEvidence(file: Bytes, budget = new Budget()): Evidence {
  const all = [...pieces(file, budget)];
  const bare = kindOf(file) === "posting" ? untagged(file) : single(ofKind(all, "proof"));
  const { files, seal, problem }: InPdfs = bare ? { files: [bare] } : inPdfs(all, budget);
  const proof = single(ofKind(files, "proof"));
  if (!proof) throw problem ?? new Rejection(whyNoProof(file, all));
  const posting = single(ofKind(files, "posting").map(untagged));
  if (Math.max(proof.length, posting?.length ?? 0) > MAX_PROOF) throw new Rejection("tooLarge");
  return { proof, posting, sealed: single(ofKind(files, "sealed")), opening: single(ofKind(files, "opening")), seal };
}

const untagged = (posting: Bytes): Bytes => posting.subarray(3);

/** The sealed mail, or else openings: bare, attached, or inside a certificate. */
export function findContent(file: Bytes): { sealed?: Bytes; openings: Bytes[] } {
  const budget = new Budget();
  const all = [...pieces(file, budget)];
  const attached = ofKind(all, "opening");
  if (attached.length > 0) return { openings: attached };
  const sealed = single(ofKind(all, "sealed"));
  if (sealed) return { sealed, openings: [] };
  const openings = ofKind(inPdfs(all, budget).files, "opening");
  if (openings.length === 0) throw new Rejection(all.map(kindOf).find(isClosed) ?? "noSealed");
  return { openings };
}

export function findTrust(file: Bytes): Bytes {
  if (file.length > MAX_ARMOR) throw new Rejection("tooLarge");
  const budget = new Budget();
  const all = [...pieces(file, budget)];
  // Whoever presents a proof must not also choose the cluster by which it is judged.
  if (ofKind(all, "proof").length > 0 || inPdfs(all, budget).files.length > 0) throw new Rejection("trustWithProof");
  const blocks = all.filter((piece) => !kindOf(piece)).flatMap((piece) => trustBlocks(piece, budget));
  const trust = single(blocks.filter((block) => block !== undefined));
  if (!trust) throw new Rejection(blocks.length > 0 ? "damagedTrust" : (all.map(kindOf).find(isClosed) ?? "notTrust"));
  return trust;
}

interface InPdfs {
  files: Bytes[];
  seal?: Seal;
  problem?: Rejection;
}

/** A mail may carry other PDFs beside the certificate, so their problems count only if there is none. */
function inPdfs(all: Bytes[], budget: Budget): InPdfs {
  const found: InPdfs = { files: [] };
  for (const pdf of ofKind(all, "pdf")) {
    try {
      const { files, seal } = embeddedFiles(pdf, budget);
      found.files = found.files.concat(files);
      if (found.seal !== "broken") found.seal = seal;
    } catch (error) {
      if (!(error instanceof Rejection) || error.reason === "tooComplex") throw error;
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

/** Copies count as one. Among different ones the page does not choose. */
function single([first, ...others]: Bytes[]): Bytes | undefined {
  if (first && others.some((other) => !equal(other, first))) throw new Rejection("several");
  return first;
}
