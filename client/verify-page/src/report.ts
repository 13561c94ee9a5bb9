// What the page asks of the verifier, and what it gets back: plain data, since it crosses a worker's boundary.
// Times are milliseconds since 1970.

import type { Cause } from "./errors.ts";

/** In the order of their codes. */
export const VERDICTS = ["released", "withdrawn", "refused", "expired"] as const;
export type Verdict = (typeof VERDICTS)[number];

/** The page's inputs: the arguments `--cluster`, PROOF, and `--mail` or `--opening` of `fairpost verify`. */
export const SLOTS = ["trust", "evidence", "mail"] as const;
export type Slot = (typeof SLOTS)[number];

/** A file's bytes, or why they were not read. */
export type FileContent = Uint8Array | { cause: Cause; detail: string };

export interface Request {
  files: Partial<Record<Slot, FileContent>>;
  /** Further certificates or proofs about the same mail. */
  moreEvidence?: FileContent[];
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
  sender: Identification;
  created: number;
  expires: number;
  exchange: string;
  /** The digest of salt and mail that the sender signed. */
  commitment: Uint8Array;
  /** The mail from an opening that matches the commitment. */
  committed?: ShownMail;
  /** Absent unless the mail is verified, and its structure is within the limits. */
  letter?: Letter;
}

export interface ShownMail {
  mail: Uint8Array;
  sha256: string;
}

export const METHODS = ["email-code", "passphrase", "sms-code", "openid-connect", "program"] as const;

/** What the recipient's CA states in the certificate. */
export interface Authentication {
  method: (typeof METHODS)[number];
  name: string | undefined;
}

/** Of a PDF. The signer's name is not verified: see files/seal.ts. */
export type Seal =
  | { status: "none" | "unsupported" | "broken" }
  | { status: "intact"; signer: string; fingerprint: string }
  /** The sealed revision is intact, and something follows it. The page does not examine what. */
  | { status: "amended"; signer: string; fingerprint: string; revision: Uint8Array };

/** The fields that the recipient's page shows above a mail. */
export const HEADER_FIELDS = ["from", "to", "cc", "date", "subject"] as const;
export type HeaderField = (typeof HEADER_FIELDS)[number];

/** The readable form of a verified mail. */
export interface Letter {
  header: [HeaderField, string][];
  /** In the mail's order. */
  sections: Section[];
  /** The hosts and addresses that the links in its HTML lead to. */
  links: string[];
  attachments: Attachment[];
  /** The files in `data:` URLs of its HTML. They are no parts of the mail, so a certificate does not list them. */
  pictures: Attachment[];
  /** The other versions of its text, which the recipient's page offers only as files. */
  alternatives: Attachment[];
  /** The mail has syntax that mail programs resolve differently. */
  isAmbiguous: boolean;
}

/** A part that a mail program may display as the letter. */
export interface Section {
  mediaType: string;
  name: string | undefined;
  /** Its number among the attachments, from 1, if it is listed there too. */
  attachment?: number;
  remarks: Remark[];
  content: Span[] | FilteredHtml | Omission;
}

/** The output of files/html/filter.ts. */
export interface FilteredHtml {
  /** Empty if the part has neither text nor a picture. */
  markup: string;
}

/** The reason why a part is named instead of shown. */
export type Omission =
  | "tnef"
  | "rtf"
  | "smime"
  | "encrypted"
  | "calendar"
  | "message"
  | "picture"
  | "other"
  | "encoding"
  | "binary"
  | "tooLong";

/** A reason why the recipient may have seen a text differently. */
export type Remark = "html" | "columns" | "charset" | "direction" | "encodedBlock" | "file" | "stray" | "long";

export interface Span {
  text: string;
  /** The text of a gap is its number of empty lines. */
  mark?: "gap";
}

export interface Attachment {
  name: string | undefined;
  /** Of an enclosed mail. */
  subject?: string;
  mediaType: string;
  content: Uint8Array;
  sha256: string;
}

export interface TrustedCa {
  name: string;
  fingerprint: string;
  /** Absent if it may certify any address. */
  domains: string[] | undefined;
  key: string;
  /** Absent unless all anchors with this key state the same operator ID. */
  operator: string | undefined;
  /** The operator IDs that any of them states. */
  statedOperators: string[];
}

export interface Identification {
  ca: TrustedCa;
  /** The CA may certify any address, although the cluster has another one for the party's domain. */
  bypassesDomainCa: boolean;
}

export type Confirmation = { ca: TrustedCa; time: number } | { problem: string };

export type Content =
  | ({ state: "shown" } & ShownMail)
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
  recipient: Identification | undefined;
  confirmation: Confirmation | undefined;
  authentication: Authentication | undefined;
  /** From a proof of posting in the same certificate. */
  posted?: number;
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
  /** One for each PDF. */
  seals: Seal[];
}
