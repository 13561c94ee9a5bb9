// One X.509 certificate: the fields that count in docs/internals/protocol.md, "X.509 certificates".

import { ascii, type Bytes, equal, hex } from "../bytes.ts";
import { ensure } from "../errors.ts";
import * as der from "./der.ts";

/** Tags of GeneralName. */
export const NAME = { address: 0x81, dns: 0x82, x400: 0xa3, directory: 0xa4, uri: 0x86, ip: 0x87 };

const EXTENSION = {
  keyUsage: "551d0f",
  alternativeNames: "551d11",
  basicConstraints: "551d13",
  nameConstraints: "551d1e",
  revocationLists: "551d1f",
  purposes: "551d25",
  timestamps: "2b06010401d679020402",
};
/** emailProtection and anyExtendedKeyUsage. */
const MAIL_PURPOSES = ["2b06010505070304", "551d2500"];
/** In the first byte of KeyUsage: digitalSignature or nonRepudiation; keyCertSign. */
const [SIGNS_DATA, SIGNS_CERTIFICATES] = [0xc0, 0x04];

export interface Certificate {
  der: Bytes;
  signed: Bytes;
  /** The content of the signature's AlgorithmIdentifier, in hexadecimal. */
  algorithm: string;
  signature: Bytes;
  issuer: Bytes;
  subject: Bytes;
  spki: Bytes;
  notBefore: number;
  notAfter: number;
  isCa: boolean;
  pathLength: number;
  keyUsage: number;
  /** The extended key usage. OIDs are in hexadecimal. */
  purposes: string[] | undefined;
  extensions: Map<string, Bytes>;
  names: der.Value[];
  nameConstraints: Bytes | undefined;
}

export function parseCertificate(bytes: Bytes): Certificate {
  ensure(bytes.length <= 4096, "a certificate is too large");
  const outer = new der.Sequence(bytes);
  const signed = outer.next(der.SEQUENCE).whole;
  const algorithm = outer.next(der.SEQUENCE).content;
  const signature = der.wholeBytes(outer.next(der.BIT_STRING));
  outer.end();

  const inner = new der.Sequence(signed);
  ensure(hex(inner.next(0xa0).content) === "020102", "a certificate is not of version 3");
  ensure(inner.next(der.INTEGER).content.length <= 21, "a serial number is too long");
  ensure(equal(inner.next(der.SEQUENCE).content, algorithm), "a certificate names two signature algorithms");
  const issuer = inner.next(der.SEQUENCE).whole;
  const [notBefore, notAfter, ...more] = der.values(inner.next(der.SEQUENCE).content).map(time);
  ensure(notBefore !== undefined && notAfter !== undefined && more.length === 0, "a malformed validity");
  ensure(notBefore <= notAfter, "a certificate is never valid");
  const subject = inner.next(der.SEQUENCE).whole;
  const spki = inner.next(der.SEQUENCE).whole;
  const extensions = readExtensions(inner.optional(0xa3));
  inner.end();

  return {
    ...{ der: bytes, signed, algorithm: hex(algorithm), signature, issuer, subject, spki, notBefore, notAfter },
    ...basicConstraints(extensions.get(EXTENSION.basicConstraints)),
    keyUsage: keyUsage(extensions.get(EXTENSION.keyUsage)),
    extensions,
    purposes: purposes(extensions.get(EXTENSION.purposes)),
    names: alternativeNames(extensions.get(EXTENSION.alternativeNames)),
    nameConstraints: extensions.get(EXTENSION.nameConstraints),
  };
}

export function checkTime({ notBefore, notAfter }: Certificate, at: number): void {
  ensure(notBefore <= at, "a certificate was not yet valid");
  ensure(at < notAfter + 1000, "a certificate had expired");
}

export function checkRole(certificate: Certificate, role: "signer" | "CA"): void {
  ensure(certificate.isCa === (role === "CA"), `not the certificate of a ${role}`);
  const usage = role === "CA" ? SIGNS_CERTIFICATES : SIGNS_DATA;
  ensure((certificate.keyUsage & usage) !== 0, `the key usage does not suit a ${role}`);
  ensure(certificate.purposes?.some((oid) => MAIL_PURPOSES.includes(oid)) ?? true, "a certificate is not for e-mail");
}

function time({ tag, content }: der.Value): number {
  const text = ascii(content);
  const full = tag === 0x17 ? (text >= "5" ? "19" : "20") + text : text;
  ensure((tag === 0x17 || tag === 0x18) && /^\d{14}Z$/.test(full), "a malformed time");
  const iso = full.replace(/(....)(..)(..)(..)(..)(..)Z/, "$1-$2-$3T$4:$5:$6.000Z");
  const millis = Date.parse(iso);
  ensure(millis >= 0 && new Date(millis).toISOString() === iso, "a time that does not exist");
  return millis;
}

function readExtensions(tagged: der.Value | undefined): Map<string, Bytes> {
  const found = new Map<string, Bytes>();
  for (const { whole } of tagged ? new der.Sequence(tagged.content).rest : []) {
    const fields = new der.Sequence(whole);
    const oid = hex(fields.next(der.OID).content);
    const isCritical = der.boolean(fields.optional(der.BOOLEAN));
    ensure(!found.has(oid), "a duplicate extension");
    ensure(!isCritical || Object.values(EXTENSION).includes(oid), "an unknown critical extension");
    found.set(oid, fields.next(der.OCTET_STRING).content);
    fields.end();
  }
  return found;
}

function basicConstraints(extension: Bytes | undefined): { isCa: boolean; pathLength: number } {
  if (!extension) return { isCa: false, pathLength: Infinity };
  const fields = new der.Sequence(extension);
  const isCa = der.boolean(fields.optional(der.BOOLEAN));
  const length = fields.optional(der.INTEGER);
  fields.end();
  ensure(!length || der.unsigned(length) <= 255n, "a path length beyond 255");
  return { isCa, pathLength: length ? Number(der.unsigned(length)) : Infinity };
}

/** The first eight flags; all of them if there is no such extension. */
function keyUsage(extension: Bytes | undefined): number {
  if (!extension) return 0xff;
  const content = der.only(extension, der.BIT_STRING);
  const [unused = 8, flags = 0] = content;
  const bits = 8 * (content.length - 1) - unused;
  ensure(unused < 8 && bits >= 0 && bits <= 16, "a malformed key usage");
  return flags & (0xff00 >> Math.min(bits, 8));
}

function purposes(extension: Bytes | undefined): string[] | undefined {
  return (
    extension &&
    new der.Sequence(extension).rest.filter(({ tag }) => tag === der.OID).map(({ content }) => hex(content))
  );
}

function alternativeNames(extension: Bytes | undefined): der.Value[] {
  const names = extension ? new der.Sequence(extension).rest : [];
  for (const { tag, content } of names) {
    ensure(tag !== NAME.x400, "an x400Address");
    const isText = [NAME.address, NAME.dns, NAME.uri].includes(tag);
    ensure(!isText || content.every((byte) => byte < 0x80), "a name is not ASCII");
  }
  return names;
}
