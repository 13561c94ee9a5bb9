// Who identified a party: the trust anchor of its chain, never an intermediate CA, which can have any name.

import { digest, hex } from "../bytes.ts";
import type { Identification, TrustedCa } from "../report.ts";
import type { Certificate } from "../x509/certificate.ts";
import { addressConstraints, isAddressWithin } from "../x509/constraints.ts";
import { displayName, lowerAscii } from "../x509/names.ts";
import { operatorOf } from "../x509/operator.ts";
import { issuerKey } from "../x509/signature.ts";

const keyOf = (anchor: Certificate): string => hex(issuerKey(anchor).key);

const isWithin = (address: string, names: string[]): boolean =>
  names.some((name) => isAddressWithin(lowerAscii(address), name, false));

/** Absent if the anchor does not restrict mail addresses. An empty name matches them all. */
function permittedBy(anchor: Certificate): string[] | undefined {
  const { permitted } = addressConstraints(anchor);
  return permitted.length === 0 || permitted.includes("") ? undefined : permitted;
}

/** The anchor's holder can also use every other anchor with the same key, so their domains and IDs count too. */
export function trustedCa(anchor: Certificate, anchors: Certificate[]): TrustedCa {
  const key = keyOf(anchor);
  const aliases = anchors.filter((other) => keyOf(other) === key);
  const [lists, ids] = [aliases.map(permittedBy), [...new Set(aliases.map(operatorOf))]];
  const domains = lists.every((list) => list !== undefined) ? [...new Set(lists.flat())].sort() : undefined;
  return {
    name: displayName(anchor.subject),
    fingerprint: hex(digest(anchor.der)),
    domains,
    key,
    operator: ids.length === 1 ? ids[0] : undefined,
    statedOperators: ids.filter((id) => id !== undefined),
  };
}

export const covers = ({ domains }: TrustedCa, address: string): boolean => !domains || isWithin(address, domains);

export function identify(address: string, anchor: Certificate, anchors: Certificate[]): Identification {
  const ca = trustedCa(anchor, anchors);
  const isForDomain = (other: Certificate): boolean =>
    isWithin(address, permittedBy(other) ?? []) &&
    !isWithin(address, addressConstraints(other).excluded) &&
    keyOf(other) !== ca.key;
  return { ca, bypassesDomainCa: !ca.domains && anchors.some(isForDomain) };
}
