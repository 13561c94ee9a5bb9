// The sealed mail: its container, and the age file with Fairpost's one stanza (docs/internals/protocol.md, "The sealed
// mail").

import { ascii, type Bytes, digest, equal, fromBase64 } from "../bytes.ts";
import { type Lock, parseLock } from "../crypto/lock.ts";
import { ensure, Rejection } from "../errors.ts";

export const MAGIC = "FPSEAL1\n";
const MAX_HEADER = 64 * 1024;
const AGE_HEADER = /^(age-encryption\.org\/v1\n-> ([ -~]+)\n((?:[!-~]{64}\n)*[!-~]{0,63}\n)---) ([!-~]+)\n/;

export interface AgeFile {
  /** In CMP2 only the parties can take it out of the mail. */
  lock: Lock | undefined;
  lockDigest: Bytes;
  /** What the MAC covers. */
  header: Bytes;
  mac: Bytes;
  payload: Bytes;
}

export function containerBody(container: Bytes): Bytes {
  ensure(container.length >= 12 && ascii(container.subarray(0, 8)) === MAGIC, "not a sealed mail");
  const length = new DataView(container.buffer, container.byteOffset).getUint32(8);
  ensure(length <= MAX_HEADER && 12 + length <= container.length, "the sealed mail's header is too long or truncated");
  return container.subarray(12 + length);
}

/** The body, which must be the one that the sender signed. */
export function signedBody(container: Bytes, expected: Bytes): Bytes {
  const body = containerBody(container);
  if (!equal(digest(body), expected)) throw new Rejection("otherMail");
  return body;
}

export function parseAge(body: Bytes, protocol: number, exchange: Bytes): AgeFile {
  const match = AGE_HEADER.exec(ascii(body.subarray(0, MAX_HEADER)));
  ensure(match !== null, "a malformed age header");
  const [whole, header = "", stanza = "", lines = "", encodedMac = ""] = match;
  const [type, ...words] = stanza.split(" ");
  ensure(type === `fairpost-cmp${protocol}` && words.length === protocol, "a stanza of another type");
  const [id, named] = words.map((word) => {
    ensure(/^[\w-]{43}$/.test(word), "a malformed stanza argument");
    return canonicalBase64(word.replaceAll("-", "+").replaceAll("_", "/"));
  });
  ensure(id !== undefined && equal(id, exchange), "the mail is sealed for another exchange");
  const [content, mac] = [canonicalBase64(lines.replaceAll("\n", "")), canonicalBase64(encodedMac)];
  ensure(mac.length === 32, "a malformed MAC");
  const file = { header: body.subarray(0, header.length), mac, payload: body.subarray(whole.length) };
  if (!named) return { ...file, lock: parseLock(content), lockDigest: digest(content) };
  ensure(content.length === 256, "a CMP2 stanza holds two copies of the lock");
  return { ...file, lock: undefined, lockDigest: named };
}

function canonicalBase64(text: string): Bytes {
  const bytes = fromBase64(text);
  ensure(bytes !== undefined, "malformed base64");
  ensure(btoa(String.fromCharCode(...bytes)).replaceAll("=", "") === text, "base64 that is not canonical");
  return bytes;
}
