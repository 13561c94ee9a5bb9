// How large a file may be, and how much work searching it may take. docs/evidence/verify.md states the main limits.

import { MIB } from "../bytes.ts";
import { Rejection } from "../errors.ts";

/** Room for the largest certificate in base64, with a mail around it. */
export const MAX_FILE = 160 * MIB;
export const MAX_FILES = 16;
export const MAX_PDF = 96 * MIB;
export const MAX_PROOF = 9 * MIB;
export const MAX_ARMOR = 12 * MIB;

const ALLOWANCE = {
  lines: 3_000_000,
  chunks: 300_000,
  parts: 2_000,
  decodedBytes: 2 * MAX_FILE,
  pdfKeywords: 300_000,
  pdfFiles: 200,
  inflatedBytes: MAX_PDF,
};

/** Less compressed data than this is never too slow, so a busy device does not reject an ordinary certificate. */
const UNTIMED = 16 * 1024;

/** The work left for one file, with all that is nested in it. */
export class Budget {
  private readonly left = { ...ALLOWANCE };
  private compressed = 0;
  private millisLeft = 300;
  private readonly now: () => number;

  constructor(now: () => number = () => performance.now()) {
    this.now = now;
  }

  spend(resource: keyof typeof ALLOWANCE, amount = 1): void {
    this.left[resource] -= amount;
    if (this.left[resource] < 0) throw new Rejection("tooComplex", `more than ${ALLOWANCE[resource]} ${resource}`);
  }

  /**
   * Runs one step of decompression, which gives the length of its output. Deflate blocks can be slow without any
   * output, so time is limited as well, and only output earns more of it.
   */
  decompress(input: number, step: () => number): void {
    const start = this.now();
    const output = step();
    this.spend("inflatedBytes", output);
    this.compressed += input;
    this.millisLeft += (10 * output) / MIB - (this.now() - start);
    if (this.compressed > UNTIMED && this.millisLeft < 0)
      throw new Rejection("tooComplex", "decompression is too slow");
  }
}
