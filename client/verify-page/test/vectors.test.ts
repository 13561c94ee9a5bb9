// The vectors of every format that occurs inside a proof. agreement.test.ts runs those of whole proofs.

import assert from "node:assert/strict";
import { test } from "node:test";

import { type Bytes, equal, hex } from "../src/bytes.ts";
import { keyId } from "../src/crypto/ed25519.ts";
import { parseLock, unlock } from "../src/crypto/lock.ts";
import * as token from "../src/crypto/token.ts";
import { ensure, Invalid } from "../src/errors.ts";
import { MAJOR, parse, type Reader } from "../src/protocol/cbor.ts";
import { checkAnswer, checkNro } from "../src/protocol/evidence.ts";
import { checkInclusion } from "../src/protocol/merkle.ts";
import { containerBody, parseAge } from "../src/protocol/sealed.ts";
import { parseTerms } from "../src/protocol/terms.ts";
import { parseTrust } from "../src/protocol/trust.ts";
import { unseal } from "../src/protocol/unseal.ts";
import { parseGenesis, type View } from "../src/protocol/view.ts";
import { checkQuorum, parseLeaf, parseQuorumCertificate } from "../src/protocol/votes.ts";
import { VERDICTS } from "../src/report.ts";
import { parseAnchor, parseChain, verifyChain } from "../src/x509/chain.ts";
import { disclose } from "./party.ts";
import { type Vector, vector, vectors } from "./support.ts";

/** What was read, by the vector's field names. */
type Read = Record<string, Bytes | string | number>;

function run(file: string, read: (one: Vector) => Read | Promise<Read>, applies?: (one: Vector) => boolean): void {
  test(`vectors of ${file}`, async () => {
    const all = vectors(file).filter(applies ?? Boolean);
    assert.ok(all.length > 0);
    for (const one of all) {
      if (!one.valid) {
        await assert.rejects(async () => read(one), Invalid, `${one.name} is accepted`);
        continue;
      }
      for (const [field, value] of Object.entries(await read(one))) {
        assert.equal(typeof value === "object" ? hex(value) : String(value), one.text(field), `${one.name}: ${field}`);
      }
    }
  });
}

const views = new Map<string, Promise<View>>();

function viewOf(one: Vector): Promise<View> {
  const name = one.text("view");
  const view = views.get(name) ?? parseGenesis(vector("genesis", name).bytes("genesis"));
  views.set(name, view);
  return view;
}

async function chain(one: Vector): Promise<Read> {
  const parsed = parseChain(one.list("chain"));
  const anchors = await Promise.all(one.list("anchors").map(parseAnchor));
  await verifyChain(parsed, anchors, one.text("address"), Number(one.text("at")));
  return { key_id: keyId(parsed.key) };
}

async function anchor(one: Vector): Promise<Read> {
  const { notBefore, notAfter } = await parseAnchor(one.bytes("certificate"));
  return { not_before: notBefore, not_after: notAfter };
}

function lock(one: Vector): Read {
  const key = unlock(parseLock(one.bytes("locked")), token.parseToken(one.bytes("token")));
  ensure(key !== undefined, "the lock does not open");
  return "file_key" in one.fields ? { file_key: key } : {};
}

const CBOR_READERS: Record<string, (reader: Reader) => string | Bytes> = {
  uint: (reader) => String(reader.u64()),
  bytes: (reader) => reader.bytes(),
  text: (reader) => reader.text(0, 1000),
  "bytes or null": (reader) => reader.orNull(() => reader.bytes()) ?? "null",
  "map of 0 and 1": (reader) => `${reader.map(2).key(0).u64()}, ${reader.key(1).u64()}`,
  array: (reader) => String(reader.list(0, 100, () => reader.u64()).length),
  "tag 18": (reader) => {
    ensure(reader.head(MAJOR.tag) === 18n, "another tag");
    return "18";
  },
};

run(
  "cbor",
  (one) => ({ value: parse(one.bytes("bytes"), CBOR_READERS[one.text("read")] ?? assert.fail(one.name)) }),
  // A proof has no signed integers of free value.
  (one) => one.text("read") !== "int",
);
run("chain/chains", chain);
run("chain/chains_2", chain);
run("chain/anchors", anchor);
run("chain/anchors_2", anchor);
run("lock/lock", lock);
run("lock/tlock", lock);
run("leaf", (one) => ({ hash: parseLeaf(one.bytes("leaf")).hash }));
run("terms", (one) => ({ exchange: parseTerms(one.bytes("terms")).exchange }));
run("sealed/container", (one) => ({ body: containerBody(one.bytes("container")) }));

run(
  "threshold/points",
  (one) => ({ bytes: (one.text("type") === "token" ? token.parseToken : token.parseG1)(one.bytes("bytes")).toBytes() }),
  (one) => ["token", "public key"].includes(one.text("type")),
);

run("threshold/drand", (one) => {
  token.verifyToken(token.parseG1(one.bytes("public_key")), one.bytes("message"), token.parseToken(one.bytes("token")));
  return {};
});

run("threshold/messages", (one) => {
  if (one.text("kind") === "genesis") return { bytes: token.genesisMessage(one.bytes("digest")) };
  if (one.text("kind") === "view") return { bytes: token.viewMessage(one.bytes("cluster"), one.bytes("digest")) };
  return { bytes: token.verdictMessage(one.bytes("cluster"), Number(one.text("verdict")), one.bytes("exchange")) };
});

run("merkle/inclusion", (one) => {
  const proof = { size: BigInt(one.text("tree_size")), index: BigInt(one.text("leaf_index")), path: one.list("path") };
  checkInclusion(proof, one.bytes("leaf"), one.bytes("root"));
  return {};
});

run("genesis", async (one) => {
  const { cluster, key, quorum } = await parseGenesis(one.bytes("genesis"));
  return { cluster, public_key: key.toBytes(), quorum };
});

run("trust", async (one) => {
  const { cluster, epoch } = (await parseTrust(one.bytes("trust"))).newest;
  return { cluster, epoch };
});

run("evidence", async (one) => {
  const [view, at] = [await viewOf(one), Number(one.text("at"))];
  const verdict = VERDICTS[Number(one.text("verdict")) - 1] ?? assert.fail(one.name);
  await checkAnswer(view, verdict, await checkNro(view, one.bytes("nro"), at), one.optional("evidence"), at);
  return {};
});

run("certificate", async (one) => {
  checkQuorum(await viewOf(one), parseQuorumCertificate(one.bytes("certificate")));
  return {};
});

run("sealed/mails", (one) => {
  const exchange = one.bytes("exchange");
  const file = parseAge(one.bytes("body"), one.text("protocol") === "CMP1" ? 1 : 2, exchange);
  const lock = file.lock ?? parseLock(disclose(file, exchange, one.bytes("sealing_key")));
  ensure(equal(lock.digest, file.lockDigest), "another lock");
  const opening = unseal(file, lock, token.parseToken(one.bytes("token")), one.bytes("content"));
  ensure("mail" in opening, "garbage");
  return { mail: opening.mail };
});
