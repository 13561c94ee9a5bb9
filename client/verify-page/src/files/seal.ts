// Checks that a PDF's sealed revision is unchanged, and reads the name in the seal's certificate. The page has no
// list of CAs, so whether that name is true is left to PDF readers.

import type { CHash } from "@noble/hashes/utils.js";

import { ascii, type Bytes, concat, digest, fromHex, hex } from "../bytes.ts";
import { ensure, Invalid } from "../errors.ts";
import type { Seal } from "../report.ts";
import * as der from "../x509/der.ts";
import { displayName } from "../x509/names.ts";
import { digestOf, inside, type Verifier, verifierOf } from "./algorithms.ts";

/** The signed attributes of CMS: the content type "data", and the message digest. */
const SIGNS_DATA = "06092a864886f70d010903310b06092a864886f70d010701";
const MESSAGE_DIGEST = "06092a864886f70d010904";
const MAX_DIGITS = 1 << 20;

/** A PDF with its ByteRange entries. The one that ends first belongs to the first signature. */
export interface SignedPdf {
  file: Bytes;
  ranges: number[][];
}

const isSpace = (byte: number): boolean => [9, 10, 12, 13, 32].includes(byte);

/** Mail programs and editors add line ends around a file. */
export const withoutLeadingSpace = (file: Bytes): Bytes => file.subarray(file.findIndex((byte) => !isSpace(byte)));

const end = ([, , start = 0, length = 0]: number[]): number => start + length;

/** The length of the revision that a ByteRange covers, if it covers a complete one. */
export function revisionLength(pdf: Bytes, range: number[]): number | undefined {
  const [begin, gap = 0, start = 0] = range;
  const length = end(range);
  if (begin !== 0 || pdf[gap] !== 0x3c || pdf[start - 1] !== 0x3e || length > pdf.length) return undefined;
  return /startxref\s+\S+\s+%%EOF\s*$/.test(ascii(pdf.subarray(0, length).subarray(-128))) ? length : undefined;
}

export async function sealOf({ file, ranges }: SignedPdf): Promise<Seal> {
  const [first] = [...ranges].sort((a, b) => end(a) - end(b));
  if (!first) return { status: "none" };
  const pdf = withoutLeadingSpace(file);
  const [begin, gap = 0, start = 0] = first;
  const isWhole = begin === 0 && end(first) <= pdf.length && pdf.subarray(end(first)).every(isSpace);
  const isRevision = isWhole || revisionLength(pdf, first) !== undefined;
  const digits = isRevision && start - gap <= MAX_DIGITS ? ascii(pdf.subarray(gap, start)) : "";
  if (!/^<[0-9a-f]*>$/i.test(digits) || digits.length % 2 === 1) return { status: "broken" };
  let failure: "unsupported" | "broken" = "unsupported";
  try {
    const seal = parseSeal(fromHex(digits.slice(1, -1)));
    failure = "broken";
    const revision = pdf.subarray(0, end(first));
    const found = seal.hash.create().update(revision.subarray(0, gap)).update(revision.subarray(start)).digest();
    ensure(hex(found) === hex(seal.digest), "another digest");
    await seal.verify(seal.signed, seal.signature);
    const signer = { signer: displayName(seal.subject), fingerprint: hex(digest(seal.certificate)) };
    return isWhole ? { status: "intact", ...signer } : { status: "amended", ...signer, revision };
  } catch (error) {
    // Browsers offer no RSA to a page that came by plain HTTP.
    return { status: error instanceof Invalid ? failure : "unsupported" };
  }
}

type Parsed = Record<"signed" | "signature" | "certificate" | "subject" | "digest", Bytes> & {
  hash: CHash;
  verify: Verifier;
};

/** SignedData (RFC 5652 §5), followed by padding. */
function parseSeal(padded: Bytes): Parsed {
  const [, , high = 0, low = 0] = padded;
  const fields = inside(inside(new der.Sequence(padded.subarray(0, 4 + 256 * high + low)).rest[1])[0]);
  const [, id, digestId, attributes, method, signature] = inside(inside(fields.at(-1))[0]);
  ensure(!!id && attributes?.tag === 0xa0 && !!method && !!signature, "no signer");
  const stated = (kind: string): der.Value | undefined =>
    inside(attributes).find(({ content }) => hex(content).startsWith(kind));
  const digest = inside(inside(stated(MESSAGE_DIGEST))[1])[0]?.content;
  ensure(!!stated(SIGNS_DATA) && !!digest, "other attributes");
  const hash = digestOf(digestId);
  for (const certificate of inside(fields.find(({ tag }) => tag === 0xa0))) {
    const [serial, , issuer, , subject, spki] = inside(inside(certificate)[0]).filter(({ tag }) => tag !== 0xa0);
    if (!serial || !issuer || !subject || !spki || hex(issuer.whole) + hex(serial.whole) !== hex(id.content)) continue;
    const signed = concat(Uint8Array.of(der.SET), attributes.whole.subarray(1));
    return {
      signed,
      signature: signature.content,
      certificate: certificate.whole,
      subject: subject.whole,
      digest,
      hash,
      verify: verifierOf(spki, method, hash),
    };
  }
  throw new Invalid("the signer's certificate is missing");
}
