// The terms of an exchange. Their digest is its id.

import { type Bytes, digest } from "../bytes.ts";
import { ensure } from "../errors.ts";
import { MAX_MILLIS, parse, type Reader } from "./cbor.ts";

const FORMAT = "fairpost/terms/v1";

export interface Party {
  address: string;
  /** In CMP1 the recipient's may be absent: any certificate for the address then signs. */
  keyId: Bytes | undefined;
}

export interface Terms {
  exchange: Bytes;
  protocol: number;
  cluster: Bytes;
  sender: Party;
  recipient: Party;
  content: Bytes;
  created: number;
  expires: number;
}

export function parseTerms(bytes: Bytes): Terms {
  return parse(bytes, (reader) => {
    const protocol = reader.record(9, FORMAT).key(1).uint(1, 2);
    const cluster = reader.key(2).digest();
    reader.key(3).bytes(16, 16);
    const sender = { address: address(reader.key(4).tuple(2)), keyId: reader.digest() };
    const recipient = { address: address(reader.key(5).tuple(2)), keyId: reader.orNull(() => reader.digest()) };
    const content = reader.key(6).digest();
    const [created, expires] = [seconds(reader.key(7)), seconds(reader.key(8))];
    ensure(created < expires, "the terms expire before they were created");
    ensure(protocol === 1 || recipient.keyId !== undefined, "CMP2 requires the recipient's key");
    return { exchange: digest(FORMAT, bytes), protocol, cluster, sender, recipient, content, created, expires };
  });
}

const seconds = (reader: Reader): number => 1000 * reader.uint(0, Math.floor(MAX_MILLIS / 1000));

function address(reader: Reader): string {
  const text = reader.text(3, 254);
  const [local = "", domain = "", ...more] = text.split("@");
  const isAtom = (atom: string): boolean => /^[A-Za-z0-9!#$%&'*+\-/=?^_`{|}~]+$/.test(atom);
  const isLabel = (label: string): boolean => /^(?!-)[a-z0-9-]{1,63}$/.test(label) && !label.endsWith("-");
  const isValid = local.length <= 64 && local.split(".").every(isAtom) && domain.split(".").every(isLabel);
  ensure(isValid && more.length === 0, "a malformed mail address");
  return text;
}
