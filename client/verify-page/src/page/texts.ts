// What every language has to say. The terms are those of the delivery certificate.

import type { Cause } from "../errors.ts";
import type { Authentication, HeaderField, Omission, Remark, Seal, Slot, Verdict } from "../report.ts";

export interface Outcome {
  heading: string;
  sentence: (from: string, to: string) => string;
  /** What happened at the recorded time. */
  time: string;
  notProved: string[];
}

/** The texts of elements with a `data-text` attribute. */
type Fixed =
  "title" | "intro" | "summaryOnly" | "limits" | "drop" | "printTitle" | "printNote" | `${Slot}Title` | `${Slot}Help`;

/** Whether the proof shows that the letter was delivered, shows that it was not, or leaves that open. */
export type Delivery = "delivered" | "undelivered" | "unproved";

/** For one kind of file in the list of attachments. */
export interface FileTexts {
  label: string;
  unnamed: string;
  save: (number: number) => string;
}

export interface Texts {
  locale: string;
  /** As `certificate-moment` in the certificate's texts, without the zone. */
  moment: (weekday: string, date: string, clock: string) => string;
  timeZones: string;
  fixed: Record<Fixed, string>;
  choose: Record<Slot, string>;
  remove: (name: string) => string;
  working: string;
  trust: {
    none: string;
    user: (file: string) => string;
    /** The host is empty in a saved copy. */
    provider: (host: string) => string;
    providerAdvice: string;
  };
  status: { valid: string; invalid: string; unchecked: string };
  outcomes: Record<Verdict | "fraud" | "posting", Outcome>;
  /** With an opening, `opened` replaces `content`. */
  notProved: Record<"owners" | "content" | "opened" | "html", string>;
  methods: Record<Authentication["method"], string>;
  /** Released, but the content was not checked. */
  accepted: string;
  content: Record<"shown" | "committed" | "absent" | "locked" | "shut" | "fraud" | "posted" | "postedUnseen", string>;
  misconduct: { heading: string; one: string; several: (least: number) => string; notProved: string[] };
  labels: Record<
    | HeaderField
    | "number"
    | "print"
    | "content"
    | "deadline"
    | "sealed"
    | "senderCa"
    | "recipientCa"
    | "method"
    | "verifiedName"
    | "servers"
    | "cluster"
    | "clusterId"
    | "trustSource"
    | "exchange"
    | "size"
    | "sha256"
    | "culprit"
    | "about"
    | "first"
    | "second"
    | "file"
    | "claimedCluster"
    | "basis"
    | "notProved"
    | "details"
    | "download",
    string
  >;
  nobody: string;
  servers: (signed: number, all: number) => string;
  bytes: (count: string) => string;
  noSubject: string;
  attachments: FileTexts & Record<"none" | "ambiguous" | "heading", string>;
  pictures: FileTexts;
  letter: Record<
    | Exclude<Delivery, "delivered">
    | "heading"
    | "signedOnly"
    | "framed"
    | "unreadable"
    | "ambiguous"
    | "versions"
    | "links"
    | "gap"
    | "incomplete"
    | "illegible"
    | "header"
    | "text"
    | "plain"
    | "noText"
    | "omitted"
    | "end",
    string
  >;
  omissions: Record<Omission, string>;
  remarks: Record<Remark, string>;
  alternatives: FileTexts;
  seal: Record<
    | Seal["status"]
    | "unauthenticated"
    | "advice"
    | "unverified"
    | "age"
    | "askForOriginal"
    | "revisionIntact"
    | "additions"
    | "save",
    string
  >;
  reliance: Record<
    "heading" | "any" | "caution" | "same" | "confirmer" | "confirmed" | "revocation" | "unconfirmed" | "invalid",
    string
  > &
    Record<"only" | "operator" | "couldSign" | "bypassed", (value: string) => string>;
  /** Heading, and what it means or what to do. */
  causes: Record<Cause, [string, string]>;
}
