// NameConstraints (RFC 5280 §4.2.1.10), as docs/internals/protocol.md evaluates them.

import { ascii, type Bytes } from "../bytes.ts";
import { ensure, Invalid } from "../errors.ts";
import { type Certificate, NAME } from "./certificate.ts";
import * as der from "./der.ts";
import { isWithin as isDirectoryWithin, lowerAscii } from "./names.ts";

export function checkConstraints({ nameConstraints }: Certificate, below: Certificate[]): void {
  if (!nameConstraints) return;
  const fields = new der.Sequence(nameConstraints);
  const [permitted, excluded] = [subtrees(fields.optional(0xa0)), subtrees(fields.optional(0xa1))];
  fields.end();
  for (const { names, subject } of below) {
    const own = subject.length > 2 ? [{ tag: NAME.directory, content: subject }] : [];
    for (const { tag, content } of [...names, ...own]) {
      // No short circuit: every constraint of this kind must be well-formed.
      const matches = (trees: der.Value[], excludes: boolean): boolean[] =>
        trees.filter((tree) => tree.tag === tag).map((tree) => isWithin(tag, content, tree.content, excludes));
      const [allowed, forbidden] = [matches(permitted, false), matches(excluded, true)];
      const isAllowed = allowed.length === 0 || allowed.includes(true);
      ensure(isAllowed && !forbidden.includes(true), "a name violates its CA's name constraints");
    }
  }
}

/** The constraints on mail addresses, in lower case. */
export function addressConstraints({ nameConstraints }: Certificate): Record<"permitted" | "excluded", string[]> {
  const addresses = (list: der.Value | undefined): string[] =>
    subtrees(list)
      .filter(({ tag }) => tag === NAME.address)
      .map(({ content }) => lowerAscii(ascii(content)));
  try {
    const fields = nameConstraints && new der.Sequence(nameConstraints);
    return { permitted: addresses(fields?.optional(0xa0)), excluded: addresses(fields?.optional(0xa1)) };
  } catch (error) {
    // One anchor's malformed constraints must not refute proofs under the others.
    if (error instanceof Invalid) return { permitted: [], excluded: [] };
    throw error;
  }
}

function subtrees(list: der.Value | undefined): der.Value[] {
  return (list ? der.values(list.content) : []).map(({ whole }) => {
    const [name, ...distances] = new der.Sequence(whole).rest;
    ensure(name !== undefined && distances.length === 0, "a name constraint has a minimum or maximum");
    return name;
  });
}

/** What cannot be evaluated is never permitted and always excluded. */
function isWithin(tag: number, name: Bytes, tree: Bytes, excludes: boolean): boolean {
  const lower = (bytes: Bytes): string => lowerAscii(ascii(bytes));
  if (tag === NAME.address) return isAddressWithin(lower(name), lower(tree), excludes);
  if (tag === NAME.dns) return isDnsWithin(lower(name), lower(tree), excludes);
  if (tag === NAME.ip) return isIpWithin(name, tree);
  if (tag === NAME.directory) return isDirectoryWithin(name, tree);
  return excludes;
}

export function isAddressWithin(address: string, tree: string, excludes: boolean): boolean {
  if (!address.includes("@")) return excludes;
  const host = address.slice(address.lastIndexOf("@") + 1);
  if (tree === "") return true;
  if (tree.startsWith(".")) return host.length > tree.length && host.endsWith(tree);
  if (tree.startsWith("@")) return host === tree.slice(1);
  return (tree.includes("@") ? address : host) === tree;
}

function isDnsWithin(name: string, tree: string, excludes: boolean): boolean {
  const isName = name.startsWith("*.") ? isDomain(name.slice(2)) && name.includes(".", 2) : isDomain(name);
  const domain = tree.replace(/^\./, "");
  ensure(isName && name.length <= 253, "a malformed DNS name");
  ensure(tree.length <= 253 && (tree === "" || isDomain(domain)), "a malformed constraint on DNS names");
  if (name.length > tree.length) return tree === "" || name.endsWith(`.${domain}`);
  if (excludes && name.startsWith("*"))
    return tree.includes(".", 1) && tree.slice(tree.indexOf(".", 1)) === name.slice(1);
  return name === tree;
}

function isDomain(text: string): boolean {
  const labels = text.split(".");
  const isLabel = (label: string): boolean => /^(?!-)[a-z0-9_-]{1,63}$/.test(label) && !label.endsWith("-");
  return labels.every(isLabel) && !/^\d+$/.test(labels.at(-1) ?? "");
}

function isIpWithin(address: Bytes, range: Bytes): boolean {
  ensure([4, 16].includes(address.length) && [8, 32].includes(range.length), "a malformed IP address or range");
  if (range.length !== 2 * address.length) return false;
  let hasEnded = false;
  for (const [place, byte] of address.entries()) {
    const [base, mask] = [range[place] ?? 0, range[address.length + place] ?? 0];
    const free = mask ^ 0xff;
    ensure((free & (free + 1)) === 0 && !(hasEnded && mask !== 0), "a malformed network mask");
    if (((byte ^ base) & mask) !== 0) return false;
    hasEnded ||= free !== 0;
  }
  return true;
}
