// A trust file: the genesis and all later views, each signed by the cluster's key. Every proof carries one, too.

import { type Bytes, digest, equal, hex, MIB } from "../bytes.ts";
import { genesisMessage, parseToken, verifyToken, viewMessage } from "../crypto/token.ts";
import { ensure, Rejection } from "../errors.ts";
import { Reader } from "./cbor.ts";
import { parseGenesis, parseSuccessor, type View } from "./view.ts";

export interface Trust {
  genesis: View;
  newest: View;
  /** By epoch. */
  views: View[];
}

/** A pairing is slow, and a proof repeats the views of the trust file. */
const verified = new Map<string, View>();

export const parseTrust = (bytes: Bytes): Promise<Trust> => read(bytes, () => undefined);

/**
 * The trust file inside a proof. It counts only if its genesis is one of `trusted`: anybody can make a cluster. The
 * views of any other are not read, since there may be thousands.
 */
export function parseEmbeddedTrust(bytes: Bytes, trusted: Trust[]): Promise<Trust> {
  return read(bytes, ({ cluster }) => {
    if (trusted.some(({ genesis }) => equal(genesis.cluster, cluster))) return;
    throw new Rejection(trusted.length === 0 ? "noTrust" : "otherCluster", hex(cluster));
  });
}

export function viewOf({ views }: Trust, epoch: number | undefined): View {
  const view = views[epoch ?? -1];
  ensure(view !== undefined, "the proof lacks the view in which the servers signed");
  return view;
}

async function read(bytes: Bytes, admit: (genesis: View) => void): Promise<Trust> {
  ensure(bytes.length <= 8 * MIB, "the trust file is too large");
  const reader = new Reader(bytes).record(4, "fairpost/trust/v1");
  const genesis = await signedView(reader.key(1).bytes(), reader.key(2).bytes());
  admit(genesis);
  const later = reader.key(3).list(0, 4096, () => [reader.tuple(2).bytes(), reader.bytes()] as const);
  reader.end();
  const trust = { genesis, newest: genesis, views: [genesis] };
  for (const [view, token] of later) {
    trust.newest = await signedView(view, token, trust.newest);
    trust.views.push(trust.newest);
  }
  return trust;
}

async function signedView(bytes: Bytes, token: Bytes, previous?: View): Promise<View> {
  const id = [previous?.digest ?? new Uint8Array(), digest(bytes), digest(token)].map(hex).join();
  const known = verified.get(id);
  if (known) return known;
  const view = await (previous ? parseSuccessor(bytes, previous) : parseGenesis(bytes));
  const message = previous ? viewMessage(view.cluster, view.digest) : genesisMessage(view.cluster);
  verifyToken(view.key, message, parseToken(token));
  verified.set(id, view);
  return view;
}
