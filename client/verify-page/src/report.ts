// What the page asks of the verifier, and what it gets back: plain data, since it crosses a worker's boundary.
// Times are milliseconds since 1970.

import type { Cause } from "./errors.ts";

/** In the order of their codes. */
export const VERDICTS = ["released", "withdrawn", "refused", "expired"] as const;
export type Verdict = (typeof VERDICTS)[number];

/** The page's inputs: the arguments `--cluster`, PROOF and `--mail` of `fairpost verify`. */
export const SLOTS = ["trust", "evidence", "mail"] as const;
export type Slot = (typeof SLOTS)[number];

export interface Request {
  files: Partial<Record<Slot, Blob>>;
  /** The trust files that a gateway put into the page. They count only while the user gives none. */
  providerTrust: string;
}

export interface ClusterFacts {
  id: string;
  name: string;
  epoch: number;
  size: number;
}

export interface MailFacts {
  from: string;
  to: string;
  senderCa: string;
  created: number;
  expires: number;
  exchange: string;
}

export type Content =
  | { state: "shown"; mail: Uint8Array; sha256: string }
  /** The sealed mail was not given. */
  | { state: "absent" }
  /** The proof does not disclose the lock. */
  | { state: "locked" }
  /** The mail was not released, so nobody can open it. */
  | { state: "shut" }
  | { state: "fraud" };

export interface VerdictFinding extends MailFacts {
  kind: "verdict";
  verdict: Verdict;
  time: number;
  /** Absent if the recipient signed nothing. */
  recipientCa: string | undefined;
  cluster: ClusterFacts;
  servers: string[];
  content: Content;
}

export interface PostingFinding extends MailFacts {
  kind: "posting";
  time: number;
  cluster: ClusterFacts;
  servers: string[];
  /** The sealed mail was given, and is the one that was posted. */
  hasMail: boolean;
}

export interface MisconductFinding {
  kind: "misconduct";
  /** A server's name, or the least number of unnamed servers. */
  culprit: string | number;
  subject: string;
  statements: [string, string];
  cluster: ClusterFacts;
}

/** Exists only for a proof that passed every check under a trusted cluster. */
export type Finding = VerdictFinding | PostingFinding | MisconductFinding;

export interface Problem {
  kind: "problem";
  cause: Cause;
  slot: Slot;
  /** For experts, in English. For a cluster that is not trusted, its id. */
  detail: string;
}

export interface Report {
  trusted: ClusterFacts[];
  /** Absent while there is nothing to verify. */
  outcome: Finding | Problem | undefined;
  isPdf: boolean;
}
