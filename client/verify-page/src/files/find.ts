// Finds the proof, the sealed mail or the trust file in whatever the user saved, or names why there is none.

import { ascii, type Bytes, equal } from "../bytes.ts";
import { type Cause, Rejection } from "../errors.ts";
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
  /** The sealed mail inside a delivery certificate. */
  sealed: Bytes | undefined;
  isPdf: boolean;
}

export function findEvidence(file: Bytes, budget = new Budget()): Evidence {
  const all = [...pieces(file, budget)];
  const bare = single(ofKind(all, "proof"));
  const { files, problem } = bare ? { files: [bare], problem: undefined } : inPdfs(all, budget);
  const proof = single(ofKind(files, "proof"));
  if (!proof) throw problem ?? new Rejection(whyNoProof(file, all));
  if (proof.length > MAX_PROOF) throw new Rejection("tooLarge");
  return { proof, sealed: single(ofKind(files, "sealed")), isPdf: !bare };
}

export function findSealed(file: Bytes): Bytes {
  const all = [...pieces(file, new Budget())];
  const sealed = single(ofKind(all, "sealed"));
  if (!sealed) throw new Rejection(all.map(kindOf).find(isClosed) ?? "noSealed");
  return sealed;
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

/** A mail may carry other PDFs beside the certificate, so their problems count only if there is none. */
function inPdfs(all: Bytes[], budget: Budget): { files: Bytes[]; problem: Rejection | undefined } {
  let problem: Rejection | undefined;
  const files = ofKind(all, "pdf").flatMap((pdf) => {
    try {
      return embeddedFiles(pdf, budget);
    } catch (error) {
      if (!(error instanceof Rejection) || error.reason === "tooComplex") throw error;
      problem ??= error;
      return [];
    }
  });
  return { files, problem };
}

function whyNoProof(file: Bytes, all: Bytes[]): Cause {
  const head = ascii(normalize(file.subarray(0, HEAD)));
  if (ofKind(all, "sealed").length > 0) return "isSealed";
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
