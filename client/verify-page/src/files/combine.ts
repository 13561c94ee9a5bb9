// Merges the evidence from several certificates and proofs about one mail.

import { type Bytes, equal } from "../bytes.ts";
import { Invalid, Rejection } from "../errors.ts";
import { MAJOR, Reader } from "../protocol/cbor.ts";
import { MAX_FILES } from "./limits.ts";
import type { SignedPdf } from "./seal.ts";

const POSTING = "fairpost/posted/v1";

export interface Evidence {
  /** The proof that says most. */
  proof: Bytes;
  sealed?: Bytes;
  posting?: Bytes;
  opening?: Bytes;
  /** Further proofs, which have to be valid too. */
  others: Bytes[];
  pdfs: SignedPdf[];
}

/** The rank orders proofs by how much they show: a posting, a verdict, a verdict with the disclosed lock. */
function headOf(proof: Bytes): { format: string; nro: Bytes; rank: number } | undefined {
  try {
    const reader = new Reader(proof);
    reader.head(MAJOR.map);
    const [format, , nro] = [reader.key(0).text(0, 64), reader.key(1).bytes(), reader.key(2).bytes()];
    if (format === POSTING) return { format, nro, rank: 0 };
    const disclosure = [3, 4, 5, 6].map((key) => reader.key(key).orNull(() => reader.bytes())).at(-1);
    return { format, nro, rank: disclosure ? 2 : 1 };
  } catch (error) {
    if (error instanceof Invalid) return undefined;
    throw error;
  }
}

const rank = (proof: Bytes): number => headOf(proof)?.rank ?? 0;

/** A claim of fraud contradicts a proof of delivery, so these two don't combine. */
export function canCombine(one: Bytes, other: Bytes): boolean {
  const [a, b] = [headOf(one), headOf(other)];
  if (!a || !b) return equal(one, other);
  return equal(a.nro, b.nro) && (a.format === b.format || [a.format, b.format].includes(POSTING));
}

export function combine(all: Evidence[]): Evidence {
  const [best, ...rest] = [...all].sort((a, b) => rank(b.proof) - rank(a.proof));
  if (!best || all.length > MAX_FILES || rest.some(({ proof }) => !canCombine(best.proof, proof)))
    throw new Rejection("several");
  const { proof } = best;
  const proofs = all.flatMap((one) => [one.posting ?? [], one.proof, one.others].flat());
  const posting = rank(proof) > 0 ? proofs.find((one) => rank(one) === 0) : undefined;
  return {
    proof,
    posting,
    sealed: single(all.flatMap(({ sealed }) => sealed ?? [])),
    opening: single(all.flatMap(({ opening }) => opening ?? [])),
    others: proofs.filter((one) => !equal(one, proof) && !(posting && equal(one, posting))),
    pdfs: all.flatMap(({ pdfs }) => pdfs),
  };
}

/** Copies count as one. Among different ones the page does not choose. */
export function single([first, ...others]: Bytes[]): Bytes | undefined {
  if (first && others.some((other) => !equal(other, first))) throw new Rejection("several");
  return first;
}
