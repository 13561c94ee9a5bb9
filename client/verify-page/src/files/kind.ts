// What a file is, by its first bytes. File names and media types are not trusted to survive.

import { ascii, type Bytes, hex } from "../bytes.ts";
import { OPENING_MAGIC } from "../protocol/opening.ts";
import { MAGIC } from "../protocol/sealed.ts";

/** "posting" is a proof of posting after the three bytes of the tag "self-described CBOR". */
export type Kind = "proof" | "posting" | "sealed" | "opening" | "pdf" | Closed;
/** Formats that another program has to open first. "wrapped" is S/MIME, PGP or Outlook's TNEF. */
export type Closed = "outlook" | "zip" | "wrapped";

export const HEAD = 1024;
/** The OIDs of CMS signed and enveloped data. */
const CMS = /^30(..){1,20}06092a864886f70d01070[23]/;

export function kindOf(bytes: Bytes): Kind | undefined {
  const [text, start] = [ascii(bytes.subarray(0, HEAD)), hex(bytes.subarray(0, 32))];
  if (/^[ \t\n\f\r]*%PDF-/.test(text)) return "pdf";
  if (text.startsWith(MAGIC)) return "sealed";
  if (text.startsWith(OPENING_MAGIC)) return "opening";
  if (start.startsWith("d9d9f7") && text.startsWith("fairpost/posted/", 6)) return "posting";
  if (/^.{3}fairpost\/(proof|fraud|posted|misconduct)\//s.test(text)) return "proof";
  if (start.startsWith("d0cf11e0a1b11ae1")) return "outlook";
  if (start.startsWith("504b0304")) return "zip";
  if (start.startsWith("789f3e22") || CMS.test(start) || text.includes("-----BEGIN PGP MESSAGE")) return "wrapped";
  if (/^-----BEGIN (PKCS7|CMS)-/.test(text)) return "wrapped";
  return undefined;
}

export const isClosed = (kind: Kind | undefined): kind is Closed =>
  kind === "outlook" || kind === "zip" || kind === "wrapped";
