// Finds the encoded parts of a saved mail. It scans lines rather than building the MIME tree, so that a mail that was
// quoted, forwarded or lost its header still gives up its attachments. Everything found is verified afterwards.

import { ascii, type Bytes, fromBase64 } from "../bytes.ts";
import { unwrapped } from "./envelope.ts";
import { HEAD, kindOf } from "./kind.ts";
import type { Budget } from "./limits.ts";
import { normalize } from "./text.ts";

/** How many transfer encodings within each other are undone. */
const MAX_DEPTH = 4;
/** How a sealed part, an armored block and a PDF begin in base64. */
const KNOWN_BASE64 = /^(RlBTRUFMMQ|LS0tLS1CRUdJTiB|JVBERi0)/;
/** The value of each byte as a hexadecimal digit, or -1. */
const HEX_DIGITS = Int8Array.from({ length: 256 }, (_, byte) =>
  "0123456789abcdef".indexOf(String.fromCharCode(byte).toLowerCase()),
);

/** The file itself, and all parts in it, decoded. */
export function* pieces(bytes: Bytes, budget: Budget, depth = 0): Generator<Bytes> {
  budget.spend("parts");
  budget.spend("decodedBytes", bytes.length);
  yield unwrapped(bytes, budget);
  if (kindOf(bytes) || depth === MAX_DEPTH) return;
  for (const part of encodedParts(new Lines(normalize(bytes), budget))) yield* pieces(part, budget, depth + 1);
}

class Lines {
  at = 0;
  private readonly text: string;
  readonly bytes: Bytes;
  private readonly budget: Budget;

  constructor(bytes: Bytes, budget: Budget) {
    this.bytes = bytes;
    this.budget = budget;
    this.text = ascii(bytes);
  }

  /** Without the marks of quoting, and without blanks around it. */
  next(): string | undefined {
    if (this.at >= this.text.length) return undefined;
    this.budget.spend("lines");
    const end = this.text.indexOf("\n", this.at) + 1 || this.text.length;
    const line = this.text.slice(this.at, end);
    this.at = end;
    // U+00C2 is the first byte of a no-break space in UTF-8.
    const content = line.replace(/^[\s>|\xc2]+/, "").trimEnd();
    return content.endsWith("\xc2") ? content.slice(0, -1) : content;
  }
}

function* encodedParts(lines: Lines): Generator<Bytes> {
  const delimiters = new Set<string>();
  let encoding: string | undefined;
  for (let start = 0, line = lines.next(); line !== undefined; start = lines.at, line = lines.next()) {
    const head = line.slice(0, HEAD);
    const boundary = /\bboundary\s?=\s?(?:"([^"]+)"|([^\s;"]+))/i.exec(head);
    if (boundary) delimiters.add(`--${boundary[1] ?? boundary[2] ?? ""}`);
    encoding = /^content-transfer-encoding\s*:\s*([\w-]+)/i.exec(head)?.[1]?.toLowerCase() ?? encoding;
    if (KNOWN_BASE64.test(head)) {
      lines.at = start;
      yield base64Run(lines);
    } else if (line !== "") {
      continue;
    } else if (encoding === "base64") {
      yield base64Run(lines);
    } else if (encoding === "quoted-printable") {
      yield fromQuotedPrintable(body(lines, delimiters));
    } else if (encoding && kindOf(lines.bytes.subarray(lines.at))) {
      yield body(lines, delimiters);
    }
    encoding = undefined;
  }
}

/** The bytes up to the next boundary, to which the line end before it belongs (RFC 2046 §5.1.1). */
function body(lines: Lines, delimiters: Set<string>): Bytes {
  const { bytes, at: start } = lines;
  for (let end = start, line = lines.next(); line !== undefined; end = lines.at, line = lines.next()) {
    if (line.startsWith("--") && (delimiters.has(line) || delimiters.has(line.slice(0, -2)))) {
      return bytes.subarray(start, Math.max(start, end - (bytes[end - 2] === 0x0d ? 2 : 1)));
    }
  }
  return bytes.subarray(start);
}

/** Decodes lines of base64 up to the padding or other text. */
function base64Run(lines: Lines): Bytes {
  const run: string[] = [];
  for (let start = lines.at, line = lines.next(); line !== undefined; start = lines.at, line = lines.next()) {
    if (/[^A-Za-z0-9+/=]/.test(line)) {
      // A line that begins a run is consumed in any case, or the caller would come back to it.
      if (run.length > 0 || !KNOWN_BASE64.test(line)) lines.at = start;
      break;
    }
    if (line !== "") run.push(line);
    if (line.includes("=")) break;
  }
  // In evenly wrapped data the first short line is the last. Short lines below it are words of a footer.
  const width = run[0]?.length ?? 0;
  const short = run.findIndex((line) => line.length < width);
  const hasFooter = short >= 0 && run.slice(short).every((line) => line.length < width && !line.includes("="));
  const digits = (hasFooter ? run.slice(0, short + 1) : run).join("").split("=", 1)[0] ?? "";
  return fromBase64(digits.length % 4 === 1 ? digits.slice(0, -1) : digits) ?? new Uint8Array();
}

/** RFC 2045 §6.7. A hard line break becomes CRLF, or else LF. */
export function fromQuotedPrintable(encoded: Bytes, isCrlf = true): Bytes {
  const digit = (at: number): number => HEX_DIGITS[encoded[at] ?? 0] ?? -1;
  const decoded = new Uint8Array(2 * encoded.length);
  let length = 0;
  for (let at = 0; at < encoded.length; at++) {
    const byte = encoded[at] ?? 0;
    if (byte === 0x3d && (encoded[at + 1] === 0x0d || encoded[at + 1] === 0x0a)) {
      while (encoded[at + 1] === 0x0d) at++;
      at++;
    } else if (byte === 0x3d && digit(at + 1) >= 0 && digit(at + 2) >= 0) {
      decoded[length++] = 16 * digit(++at) + digit(++at);
    } else if (byte !== 0x0d) {
      if (byte === 0x0a && isCrlf) decoded[length++] = 0x0d;
      decoded[length++] = byte;
    }
  }
  return decoded.subarray(0, length);
}
