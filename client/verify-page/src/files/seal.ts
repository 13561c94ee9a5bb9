// Checks that a PDF is unchanged since it was sealed, and reads the name in the seal's certificate. The page has no
// list of CAs, so whether that name is true is left to PDF readers.

import { ascii, type Bytes, concat, digest, fromHex, hex } from "../bytes.ts";
import { ensure, Invalid } from "../errors.ts";
import type { Seal } from "../report.ts";
import * as der from "../x509/der.ts";
import { displayName } from "../x509/names.ts";
import { checkIssued, isKnownAlgorithm } from "../x509/signature.ts";

/** The signed attributes of CMS: the content type "data", and a SHA-256 message digest. */
const SIGNS_DATA = "06092a864886f70d010903310b06092a864886f70d010701";
const MESSAGE_DIGEST = "06092a864886f70d01090431220420";
const [RSA, RSA_SHA256] = ["06092a864886f70d010101", "06092a864886f70d01010b"];
const MAX_DIGITS = 1 << 20;

/** A PDF with its ByteRange entries. The one that ends first belongs to the first signature. */
export interface SignedPdf {
  file: Bytes;
  ranges: number[][];
}

const isSpace = (byte: number): boolean => [9, 10, 12, 13, 32].includes(byte);

export async function sealOf({ file, ranges }: SignedPdf): Promise<Seal> {
  const end = ([, , start = 0, length = 0]: number[]): number => start + length;
  const [first] = [...ranges].sort((a, b) => end(a) - end(b));
  if (!first) return { status: "none" };
  const pdf = file.subarray(file.findIndex((byte) => !isSpace(byte)));
  const [begin, gap = 0, start = 0] = first;
  const isWhole = begin === 0 && end(first) <= pdf.length && pdf.subarray(end(first)).every(isSpace);
  const digits = isWhole && start - gap <= MAX_DIGITS ? ascii(pdf.subarray(gap, start)) : "";
  if (!/^<[0-9a-f]*>$/i.test(digits) || digits.length % 2 === 1) return { status: "broken" };
  let failure: "unsupported" | "broken" = "unsupported";
  try {
    const seal = parseSeal(fromHex(digits.slice(1, -1)));
    failure = "broken";
    ensure(hex(digest(pdf.subarray(0, gap), pdf.subarray(start, end(first)))) === seal.digest, "another digest");
    await checkIssued(seal, seal);
    return { status: "intact", signer: displayName(seal.subject), fingerprint: hex(digest(seal.certificate)) };
  } catch (error) {
    // Browsers offer no RSA to a page that came by plain HTTP.
    return { status: error instanceof Invalid ? failure : "unsupported" };
  }
}

type Parsed = Record<"signed" | "signature" | "certificate" | "subject" | "spki", Bytes> &
  Record<"algorithm" | "digest", string>;

const inside = (value: der.Value | undefined): der.Value[] => (value ? der.values(value.content) : []);

/** SignedData (RFC 5652 §5), followed by padding. */
function parseSeal(padded: Bytes): Parsed {
  const [, , high = 0, low = 0] = padded;
  const fields = inside(inside(new der.Sequence(padded.subarray(0, 4 + 256 * high + low)).rest[1])[0]);
  const [, id, , attributes, method, signature] = inside(inside(fields.at(-1))[0]);
  ensure(!!id && attributes?.tag === 0xa0 && !!method && !!signature, "no signer");
  const stated = inside(attributes).map(({ content }) => hex(content));
  const digest = stated.find((attribute) => attribute.startsWith(MESSAGE_DIGEST))?.slice(MESSAGE_DIGEST.length);
  const algorithm = hex(method.content).replace(RSA, RSA_SHA256);
  ensure(stated.includes(SIGNS_DATA) && digest !== undefined && isKnownAlgorithm(algorithm), "another algorithm");
  for (const certificate of inside(fields.find(({ tag }) => tag === 0xa0))) {
    const [serial, , issuer, , subject, spki] = inside(inside(certificate)[0])
      .filter(({ tag }) => tag !== 0xa0)
      .map(({ whole }) => whole);
    if (!serial || !issuer || !subject || !spki || hex(issuer) + hex(serial) !== hex(id.content)) continue;
    const signed = concat(Uint8Array.of(der.SET), attributes.whole.subarray(1));
    return { signed, signature: signature.content, certificate: certificate.whole, subject, spki, algorithm, digest };
  }
  throw new Invalid("the signer's certificate is missing");
}
