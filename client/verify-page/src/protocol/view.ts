// A view: the cluster's members, key, CAs and parameters in one epoch. The genesis is the view of epoch 0.

import { type Bytes, compare, digest, equal, hex, utf8 } from "../bytes.ts";
import { checkPoint, keyId } from "../crypto/ed25519.ts";
import { type G1, parseG1 } from "../crypto/token.ts";
import { ensure } from "../errors.ts";
import type { ClusterFacts } from "../report.ts";
import type { Certificate } from "../x509/certificate.ts";
import { parseAnchor } from "../x509/chain.ts";
import { MAX_U32, Reader } from "./cbor.ts";
import type { Signed } from "./cose.ts";

export const MAX_MEMBERS = 64;
const GENESIS = "fairpost/genesis/v1";

export interface Member {
  name: string;
  key: Bytes;
  keyId: Bytes;
}

/** In milliseconds. */
interface Parameters {
  skew: number;
  grace: number;
  shortest: number;
  longest: number;
}

interface Constitution extends Parameters {
  members: Member[];
  faults: number;
  quorum: number;
  key: G1;
  anchors: Certificate[];
}

export interface View extends Constitution {
  cluster: Bytes;
  clusterName: string;
  epoch: number;
  digest: Bytes;
}

/** What every statement of a member says about where it was made. */
export interface Origin {
  cluster: Bytes;
  epoch: number;
}

export async function parseGenesis(bytes: Bytes): Promise<View> {
  const reader = start(bytes).record(10, GENESIS);
  const clusterName = printable(reader.key(1), 63);
  const constitution = await readConstitution(reader);
  reader.end();
  return { ...constitution, cluster: digest(GENESIS, bytes), clusterName, epoch: 0, digest: digest(bytes) };
}

export async function parseSuccessor(bytes: Bytes, previous: View): Promise<View> {
  const reader = start(bytes).record(11, "fairpost/view/v1");
  const epoch = reader.key(1).uint(previous.epoch + 1, previous.epoch + 1);
  const constitution = await readConstitution(reader);
  ensure(equal(reader.key(10).tuple(3).digest(), previous.digest), "a view names another predecessor");
  reader.u64();
  reader.digest();
  reader.end();
  ensure(constitution.key.equals(previous.key), "a view has another public key");
  return { ...previous, ...constitution, epoch, digest: digest(bytes) };
}

export const clusterFacts = ({ cluster, clusterName, epoch, members }: View): ClusterFacts => ({
  id: hex(cluster),
  name: clusterName,
  epoch,
  size: members.length,
});

export const readOrigin = (reader: Reader): Origin => ({
  cluster: reader.key(1).digest(),
  epoch: reader.key(2).uint(0, MAX_U32),
});

/** The member of this view that signed the statement. */
export function author(view: View, { payload, signer, verify }: Signed<Origin, Bytes>): Member {
  ensure(equal(payload.cluster, view.cluster), "a server's statement is for another cluster");
  ensure(payload.epoch === view.epoch, "a server's statement is of another epoch");
  const member = view.members.find(({ keyId }) => equal(keyId, signer));
  ensure(member !== undefined, "a statement is not by a member");
  verify(member.key);
  return member;
}

function start(bytes: Bytes): Reader {
  ensure(bytes.length <= 512 * 1024, "a view is too large");
  return new Reader(bytes);
}

async function readConstitution(reader: Reader): Promise<Constitution> {
  const members = readMembers(reader.key(2));
  const faults = reader.key(3).uint(0, Math.floor((members.length - 1) / 3));
  const quorum = Math.floor((members.length + faults) / 2) + 1;
  const [key] = reader.key(4).list(quorum, quorum, () => parseG1(reader.bytes()));
  ensure(key !== undefined, "the commitment is empty");
  const operators = readKeys(reader.key(5));
  ensure(areDistinct(operators), "an operator is listed twice");
  reader.key(6).uint(Math.min(1, operators.length), operators.length);
  const anchors: Certificate[] = [];
  for (const bytes of reader.key(7).list(0, 64, () => reader.bytes())) anchors.push(await parseAnchor(bytes));
  readKeys(reader.key(8));
  return { members, faults, quorum, key, anchors, ...readParameters(reader.key(9)) };
}

function readMembers(reader: Reader): Member[] {
  const members = reader.list(1, MAX_MEMBERS, () => {
    const name = printable(reader.map(3).key(0), 63);
    printable(reader.key(1), 255);
    const key = checkPoint(reader.key(2).digest());
    return { name, key, keyId: keyId(key) };
  });
  for (const [place, { name }] of members.entries()) {
    ensure(compare(utf8(members[place - 1]?.name ?? ""), utf8(name)) < 0, "members are repeated or out of order");
  }
  ensure(areDistinct(members.map(({ key }) => key)), "two members have the same key");
  return members;
}

function readParameters(reader: Reader): Parameters {
  const skew = reader.map(6).key(0).uint(1, 3_600_000);
  const grace = reader.key(1).uint(0, 86_400_000);
  const shortest = 1000 * reader.key(2).uint(1, 7_776_000);
  const longest = 1000 * reader.key(3).uint(shortest / 1000, 7_776_000);
  reader.key(4).uint(1, 65_535);
  ensure(1000 * reader.key(5).uint(1, 3_155_760_000) >= longest + grace, "the retention is too short");
  return { skew, grace, shortest, longest };
}

const readKeys = (reader: Reader): Bytes[] => reader.list(0, 64, () => checkPoint(reader.digest()));

const areDistinct = (keys: Bytes[]): boolean => new Set(keys.map(hex)).size === keys.length;

function printable(reader: Reader, most: number): string {
  const text = reader.text(1, most);
  ensure(!/\p{Cc}/u.test(text), "a name has control characters");
  return text;
}
