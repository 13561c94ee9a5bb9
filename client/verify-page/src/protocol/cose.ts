// Signed envelopes: COSE_Sign1 (RFC 9052), as proto/fairpost.cddl restricts it.

import { type Bytes, compare, concat, digest, utf8 } from "../bytes.ts";
import { verifyStrict } from "../crypto/ed25519.ts";
import { ensure } from "../errors.ts";
import { type Chain, parseChain } from "../x509/chain.ts";
import { byteString, MAJOR, parse, type Reader } from "./cbor.ts";

const LABEL = { alg: 1, kid: 4, typ: 16, x5chain: 33, proofs: 396, inclusion: -1 };
const ED25519 = -19;

/** A kind of signed object. `keys` counts key 0, and `read` reads the others. */
export interface Format<P> {
  name: string;
  keys: number;
  read: (reader: Reader) => P;
}

/** Well-formed. Its signature is checked by `verify`. */
export interface Signed<P, S> {
  payload: P;
  signer: S;
  digest: Bytes;
  /** The inclusion proof of a vote in a quorum certificate. */
  inclusion: Bytes;
  verify: (key: Bytes) => void;
}

export function parseByPerson<P>(bytes: Bytes, format: Format<P>): Signed<P, Chain> {
  return parseEnvelope(bytes, format, false, (header, typ) => {
    header.key(LABEL.typ).literal(typ).key(LABEL.x5chain);
    return parseChain(header.isAt(MAJOR.array) ? header.list(2, 4, () => header.bytes()) : [header.bytes()]);
  });
}

/** The signer is the id of a member's key. */
export function parseByMember<P>(bytes: Bytes, format: Format<P>, hasInclusion = false): Signed<P, Bytes> {
  return parseEnvelope(bytes, format, hasInclusion, (header, typ) => {
    const kid = header.key(LABEL.kid).digest();
    header.key(LABEL.typ).literal(typ);
    return kid;
  });
}

/** Strictly ascending signers are distinct. */
export function checkAscending(all: Signed<unknown, Bytes>[]): void {
  for (const [place, { signer }] of all.entries()) {
    const before = all[place - 1];
    ensure(!before || compare(before.signer, signer) < 0, "signers are repeated or out of order");
  }
}

function parseEnvelope<P, S>(
  bytes: Bytes,
  { name, keys, read }: Format<P>,
  hasInclusion: boolean,
  readSigner: (header: Reader, typ: string) => S,
): Signed<P, S> {
  ensure(bytes.length <= 24 * 1024, "a signed object is too large");
  return parse(bytes, (reader) => {
    ensure(reader.head(MAJOR.tag) === 18n, "not COSE_Sign1");
    const header = reader.tuple(4).bytes();
    reader.map(Number(hasInclusion));
    const inclusion = hasInclusion
      ? reader.key(LABEL.proofs).map(1).key(LABEL.inclusion).tuple(1).bytes()
      : new Uint8Array();
    const [body, signature] = [reader.bytes(), reader.bytes(64, 64)];
    const typ = `application/vnd.fairpost.${name}+cose`;
    const fields = [header, new Uint8Array(), body].map(byteString);
    return {
      signer: parse(header, (inner) => readSigner(inner.map(3).key(LABEL.alg).key(ED25519), typ)),
      payload: parse(body, (inner) => read(inner.record(keys, `fairpost/${name}/v1`))),
      digest: digest(bytes),
      inclusion,
      verify: (key) => {
        verifyStrict(key, concat(Uint8Array.of(0x84, 0x6a), utf8("Signature1"), ...fields), signature);
      },
    };
  });
}
