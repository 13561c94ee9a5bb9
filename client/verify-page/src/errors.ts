// Why input is rejected. Any other exception is a failure of the page, and says nothing about the evidence.

/** The steps of verification (docs/internals/protocol.md, "Verifying a proof"). */
export type Step = "trust" | "nro" | "evidence" | "votes" | "token" | "opening";

/** What the user is told. Each has a text in every language. */
export type Cause =
  | Step
  | "damagedProof"
  | "otherCluster"
  | "noTrust"
  | "otherMail"
  | "garbage"
  | "noFraud"
  | "fraudUnseen"
  | "posting"
  | "otherPosting"
  | "commitment"
  | "isOpening"
  | "misconduct"
  | "empty"
  | "unreadable"
  | "tooLarge"
  | "tooComplex"
  | "several"
  | "noProof"
  | "proofAsText"
  | "isTrust"
  | "isSealed"
  | "noSealed"
  | "notTrust"
  | "damagedTrust"
  | "trustWithProof"
  | "outlook"
  | "zip"
  | "wrapped"
  | "pdfDamaged"
  | "pdfEncrypted"
  | "pdfEncoding"
  | "pdfWithoutProof"
  | "pdfNested"
  | "otherProof"
  | "failure";

/** A rule of the protocol is broken. The message is for experts. */
export class Invalid extends Error {}

export class Rejection extends Error {
  readonly reason: Cause;

  constructor(reason: Cause, detail = "") {
    super(detail);
    this.reason = reason;
  }
}

export function ensure(condition: boolean, problem: string): asserts condition {
  if (!condition) throw new Invalid(problem);
}

/** Runs a library's parser, whose exceptions all mean malformed input. */
export function parsed<T>(problem: string, parse: () => T): T {
  try {
    return parse();
  } catch {
    throw new Invalid(problem);
  }
}

/** Runs a check, and names the cause if it finds a broken rule. */
export async function checking<T>(cause: Cause, check: () => T | Promise<T>): Promise<T> {
  try {
    return await check();
  } catch (error) {
    throw error instanceof Invalid ? new Rejection(cause, error.message) : error;
  }
}
