// Takes proofs, sealed mails and openings out of a PDF, in one pass over its streams.
//
// A stream is never inside an object stream (ISO 32000-1 §7.5.7), so neither cross-reference tables nor references
// need to be followed, and incremental updates are read like the rest. Nothing that is printed on a page is read.
// The pass ends with the sealed revision. Without a seal, a proof is found even after an editor has removed the
// attachment, and a PDF in which a later revision has replaced the proof or the mail is rejected (find.ts).

import { Unzlib } from "fflate";

import { ascii, type Bytes, joined } from "../bytes.ts";
import { Rejection } from "../errors.ts";
import { HEAD, kindOf } from "./kind.ts";
import { type Budget, MAX_PDF } from "./limits.ts";
import { revisionLength, withoutLeadingSpace } from "./seal.ts";

/** Compressed bytes per step. Deflate expands them about a thousandfold at most. */
const STEP = 8192;

interface Stream {
  dictionary: string;
  start: number;
  end: number;
}

/** The evidence in all revisions up to the sealed one. At least one is a proof. */
export function embeddedFiles(file: Bytes, budget: Budget): { files: Bytes[]; ranges: number[][] } {
  if (file.length > MAX_PDF) throw new Rejection("tooLarge");
  const bytes = withoutLeadingSpace(file);
  const { streams, ranges, isEncrypted } = scan(bytes, budget);
  if (isEncrypted) throw new Rejection("pdfEncrypted");
  const files: Bytes[] = [];
  let hasPdf = false;
  for (const { dictionary, start, end } of streams) {
    let content = bytes.subarray(start, end);
    if (/\/Filter\b(?!\s*\[\s*\])/.test(dictionary)) {
      if (!/\/(EmbeddedFile|Params|DL)\b/.test(dictionary)) continue;
      const isFlate = /\/Filter\s*(\/FlateDecode|\[\s*\/FlateDecode\s*\])/.test(dictionary);
      if (!isFlate || /\/Predictor\s+(?!\s|1\b)/.test(dictionary)) throw new Rejection("pdfEncoding");
      budget.spend("pdfFiles");
      content = inflate(content, budget);
    }
    if (isWanted(content)) files.push(content);
    else hasPdf ||= ascii(content.subarray(0, 128)).includes("%PDF-");
  }
  // An attached certificate is not unpacked: its seal would seem to cover the pages of the outer document.
  if (!files.some((file) => kindOf(file) === "proof")) throw new Rejection(hasPdf ? "pdfNested" : "pdfWithoutProof");
  return { files, ranges };
}

const isWanted = (content: Bytes): boolean =>
  ["proof", "posting", "sealed", "opening"].includes(kindOf(content.subarray(0, 32)) ?? "");

function scan(pdf: Bytes, budget: Budget): { streams: Stream[]; ranges: number[][]; isEncrypted: boolean } {
  let text = ascii(pdf);
  const ranges: number[][] = [];
  const streams: Stream[] = [];
  const integers = new Map<string, number>();
  const keywords = /obj|stream(?:\r\n?|\n)|trailer|startxref|\/(?:Encrypt|ByteRange)\b/g;
  let [objectStart, isComplete, isEncrypted] = [0, false, false];
  for (let match = keywords.exec(text); match; match = keywords.exec(text)) {
    budget.spend("pdfKeywords");
    const [keyword, after] = [match[0], keywords.lastIndex];
    const before = text.slice(Math.max(0, match.index - 24), match.index).trimEnd();
    if (keyword === "obj") {
      const id = before.endsWith("end") ? undefined : /\b(\d+)\s+\d+$/.exec(before)?.[1];
      if (id === undefined) continue;
      [objectStart, isComplete] = [after, false];
      const integer = /^\s*(\d+)\s+endobj/.exec(text.slice(after, after + 32))?.[1];
      if (integer) integers.set(id, Number(integer));
    } else if (keyword === "/Encrypt") {
      isEncrypted ||= /^\s*(<<|\d+\s+\d+\s+R)/.test(text.slice(after, after + 32));
    } else if (keyword === "/ByteRange") {
      ranges.push(
        text
          .slice(after, after + 96)
          .split("]")[0]
          ?.match(/\d+/g)
          ?.map(Number) ?? [],
      );
      const sealed = revisionLength(pdf, ranges.at(-1) ?? []) ?? 0;
      if (sealed > after) text = text.slice(0, sealed);
    } else if (!keyword.startsWith("stream")) {
      isComplete = true;
    } else if (before.endsWith(">>")) {
      const dictionary = text.slice(Math.max(objectStart, match.index - 4096), match.index);
      const end = streamEnd(text, after, /\/Length\s+(\d+)\b(?!\s+\d+\s+R)/.exec(dictionary)?.[1]);
      streams.push({ dictionary, start: after, end });
      objectStart = keywords.lastIndex = end;
    }
  }
  // Without its end the file may have lost the mail, and the proof would be verified as if there had been none.
  if (!isComplete) throw new Rejection("pdfDamaged", "the trailer is missing");
  for (const stream of streams) {
    // An indirect length may be defined after its stream.
    const length = integers.get(/\/Length\s+(\d+)\s+\d+\s+R/.exec(stream.dictionary)?.[1] ?? "");
    if (length !== undefined && endsAt(text, stream.start + length)) stream.end = stream.start + length;
  }
  return { streams, ranges, isEncrypted };
}

const endsAt = (text: string, end: number): boolean => /^\s*endstream/.test(text.slice(end, end + 16));

function streamEnd(text: string, start: number, length: string | undefined): number {
  if (length !== undefined && endsAt(text, start + Number(length))) return start + Number(length);
  const end = text.indexOf("endstream", start);
  if (end < 0) throw new Rejection("pdfDamaged", "a stream has no end");
  return Math.max(start, end - (/\r\n$|[\r\n]$/.exec(text.slice(end - 2, end))?.[0].length ?? 0));
}

/** The decompressed stream; only its beginning if it is not evidence. */
function inflate(compressed: Bytes, budget: Budget): Bytes {
  const chunks: Bytes[] = [];
  let length = 0;
  const inflater = new Unzlib((chunk) => {
    if (chunk.length > 0) chunks.push(chunk);
    length += chunk.length;
  });
  for (let at = 0; at < compressed.length; at += STEP) {
    const piece = compressed.subarray(at, at + STEP);
    const before = length;
    budget.decompress(piece.length, () => {
      try {
        inflater.push(piece, at + STEP >= compressed.length);
      } catch {
        throw new Rejection("pdfDamaged", "an attachment does not decompress");
      }
      return length - before;
    });
    if (before < HEAD && length >= HEAD && !isWanted(joined(chunks))) break;
  }
  return joined(chunks);
}
