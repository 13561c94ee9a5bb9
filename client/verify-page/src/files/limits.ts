// How large a file may be, and how much work searching it may take. docs/verify.md states these.

import { MIB } from "../bytes.ts";
import { Rejection } from "../errors.ts";

/** Room for the largest certificate in base64, with a mail around it. */
export const MAX_FILE = 160 * MIB;
export const MAX_PDF = 96 * MIB;
export const MAX_PROOF = 9 * MIB;
export const MAX_ARMOR = 12 * MIB;

const ALLOWANCE = {
  lines: 3_000_000,
  parts: 2_000,
  decodedBytes: 2 * MAX_FILE,
  pdfKeywords: 300_000,
  pdfFiles: 200,
  inflatedBytes: MAX_PDF,
};

/** The work left for one file, with all that is nested in it. */
export class Budget {
  private readonly left = { ...ALLOWANCE };
  private deadline: number | undefined;

  constructor(private readonly now: () => number = () => performance.now()) {}

  spend(resource: keyof typeof ALLOWANCE, amount = 1): void {
    this.left[resource] -= amount;
    if (this.left[resource] < 0) throw new Rejection("tooComplex", `more than ${ALLOWANCE[resource]} ${resource}`);
  }

  /** Limits decompression to a second from the first call: deflate blocks can be slow without any output. */
  checkClock(): void {
    this.deadline ??= this.now() + 1000;
    if (this.now() > this.deadline) throw new Rejection("tooComplex", "decompression takes more than a second");
  }
}
