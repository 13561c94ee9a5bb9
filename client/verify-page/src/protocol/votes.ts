// Leaves of the evidence log, votes for them, and quorum certificates.

import type { Bytes } from "../bytes.ts";
import { ensure } from "../errors.ts";
import { type Verdict, VERDICTS } from "../report.ts";
import { MAX_MILLIS, MAX_U32, parse, type Reader } from "./cbor.ts";
import { checkAscending, type Format, parseByMember, type Signed } from "./cose.ts";
import { checkInclusion, type Inclusion, leafHash, parseInclusion } from "./merkle.ts";
import { author, MAX_MEMBERS, type Origin, readOrigin, type View } from "./view.ts";

export interface Leaf {
  hash: Bytes;
  exchange: Bytes;
  round: number;
  verdict: Verdict;
  time: number;
  nro: Bytes;
  evidence: Bytes | undefined;
}

interface Vote extends Origin {
  logSize: bigint;
  logRoot: Bytes;
  ballot: Bytes;
}

export type ProvedVote = Signed<Vote, Bytes> & { proof: Inclusion };

export interface QuorumCertificate {
  leaf: Leaf;
  votes: ProvedVote[];
}

export const VOTE: Format<Vote> = {
  name: "vote",
  keys: 8,
  read: (reader) => ({
    ...readOrigin(reader),
    sequence: reader.key(3).u64(),
    logSize: reader.key(4).u64(),
    logRoot: reader.key(5).digest(),
    ballot: reader.key(6).digest(),
    number: reader.key(7).u64(),
  }),
};

export const verdictCode = (verdict: Verdict): number => VERDICTS.indexOf(verdict) + 1;

export function readVerdict(reader: Reader): Verdict {
  const verdict = VERDICTS[reader.uint(0, MAX_U32) - 1];
  ensure(verdict !== undefined, "an unknown verdict");
  return verdict;
}

export function parseLeaf(bytes: Bytes): Leaf {
  const leaf = parse(bytes, (reader) => ({
    kind: reader.map(7).key(0).uint(1, 1),
    exchange: reader.key(1).digest(),
    round: reader.key(2).uint(1, MAX_U32),
    verdict: readVerdict(reader.key(3)),
    time: reader.key(4).uint(0, MAX_MILLIS),
    nro: reader.key(5).digest(),
    evidence: reader.key(6).orNull(() => reader.digest()),
  }));
  ensure(!leaf.evidence === (leaf.verdict === "expired"), "only an expiry has no evidence");
  return { ...leaf, hash: leafHash(bytes) };
}

export function parseProvedVote(bytes: Bytes): ProvedVote {
  const vote = parseByMember(bytes, VOTE, true);
  return { ...vote, proof: parseInclusion(vote.inclusion) };
}

export function parseQuorumCertificate(bytes: Bytes): QuorumCertificate {
  return parse(bytes, (reader) => {
    const leaf = parseLeaf(reader.map(2).key(0).bytes());
    const votes = reader.key(1).list(1, MAX_MEMBERS, () => parseProvedVote(reader.bytes()));
    checkAscending(votes);
    return { leaf, votes };
  });
}

/** The names of the voters, who must be a quorum of this view. */
export function checkQuorum(view: View, { leaf, votes }: QuorumCertificate): string[] {
  ensure(votes.length >= view.quorum, `${votes.length} votes, and ${view.quorum} are required`);
  return votes.map((vote) => {
    checkInclusion(vote.proof, leaf.hash, vote.payload.ballot);
    return author(view, vote).name;
  });
}
