// Proofs of posting: a quorum of servers saw the sender's NRO, and says when.

import { type Bytes, digest, equal } from "../bytes.ts";
import { checking, ensure } from "../errors.ts";
import type { PostingFinding } from "../report.ts";
import { MAX_MILLIS, Reader } from "./cbor.ts";
import { checkAscending, type Format, parseByMember } from "./cose.ts";
import { checkNro, mailFacts } from "./evidence.ts";
import { signedBody } from "./sealed.ts";
import { parseEmbeddedTrust, type Trust, viewOf } from "./trust.ts";
import { author, clusterFacts, MAX_MEMBERS, type Origin, readOrigin } from "./view.ts";

const POSTING: Format<Origin & { nro: Bytes; time: number }> = {
  name: "posting",
  keys: 5,
  read: (reader) => ({ ...readOrigin(reader), nro: reader.key(3).digest(), time: reader.key(4).uint(0, MAX_MILLIS) }),
};

export async function verifyPosting(bytes: Bytes, trusted: Trust[], sealed?: Bytes): Promise<PostingFinding> {
  const { trust, envelope, postings } = await checking("damagedProof", async () => {
    const reader = new Reader(bytes).record(4, "fairpost/posted/v1");
    const proof = {
      trust: await parseEmbeddedTrust(reader.key(1).bytes(), trusted),
      envelope: reader.key(2).bytes(),
      postings: reader.key(3).list(1, MAX_MEMBERS, () => parseByMember(reader.bytes(), POSTING)),
    };
    reader.end();
    checkAscending(proof.postings);
    return proof;
  });
  const { view, servers, time } = await checking("posting", () => {
    const view = viewOf(trust, postings[0]?.payload.epoch);
    const nro = digest(envelope);
    const servers = postings.map((posting) => {
      ensure(equal(posting.payload.nro, nro), "a server was shown another NRO");
      return author(view, posting).name;
    });
    // Of the f + 1 earliest times, one is an honest server's.
    const time = postings.map(({ payload }) => payload.time).sort((a, b) => a - b)[view.faults];
    ensure(time !== undefined && servers.length >= view.quorum, "fewer servers than a quorum signed");
    return { view, servers, time };
  });
  const nro = await checking("nro", () => checkNro(view, envelope, time));
  if (sealed) await checking("opening", () => signedBody(sealed, nro.payload.sealed));
  return { kind: "posting", ...mailFacts(nro), time, cluster: clusterFacts(view), servers, hasMail: !!sealed };
}
