// Merkle inclusion proofs (RFC 9162 §2.1.3.2).

import { type Bytes, digest, equal } from "../bytes.ts";
import { ensure } from "../errors.ts";
import { parse } from "./cbor.ts";

export interface Inclusion {
  size: bigint;
  index: bigint;
  path: Bytes[];
}

export const leafHash = (leaf: Bytes): Bytes => digest(Uint8Array.of(0), leaf);

export const parseInclusion = (bytes: Bytes): Inclusion =>
  parse(bytes, (reader) => ({
    size: reader.tuple(3).u64(),
    index: reader.u64(),
    path: reader.list(0, 63, () => reader.digest()),
  }));

export function checkInclusion({ size, index, path }: Inclusion, leaf: Bytes, root: Bytes): void {
  ensure(index < size && size <= 1n << 63n, "the leaf lies outside the tree");
  const siblings = [...path];
  let hash = leaf;
  for (let [place, last] = [index, size - 1n]; last > 0n; place >>= 1n, last >>= 1n) {
    const isRight = place % 2n === 1n;
    // A last node without a sibling moves up unchanged.
    if (!isRight && place === last) continue;
    const sibling = siblings.shift();
    ensure(sibling !== undefined, "the inclusion path is too short");
    hash = digest(Uint8Array.of(1), ...(isRight ? [sibling, hash] : [hash, sibling]));
  }
  ensure(siblings.length === 0 && equal(hash, root), "a vote is not for this leaf");
}
