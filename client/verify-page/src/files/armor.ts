// Armored trust files, as they survive mail programs and word processors.

import { type Bytes, fromBase64 } from "../bytes.ts";
import type { Budget } from "./limits.ts";
import { normalize } from "./text.ts";

const MARKER = /[-\u2010-\u2015\u2212] ?(BEGIN|END) FAIRPOST CLUSTER TRUST ?[-\u2010-\u2015\u2212]/gi;
/** White space, quoting marks, the rest of the markers' dashes, and what an invalid no-break space decodes to. */
const FILLER = /[\s>|\-\u2010-\u2015\u2212\u00ad\u200b-\u200f\u2060\ufffd]+/g;

/** The content of each block; `undefined` for one that is truncated or not base64. */
export function trustBlocks(bytes: Bytes, budget: Budget): (Bytes | undefined)[] {
  const text = new TextDecoder()
    .decode(normalize(bytes))
    .replace(/<\/?[a-z][^<>]{0,1000}>/gi, "")
    .replace(/&gt;/g, ">")
    .replace(/&#43;/g, "+")
    .replace(/(&nbsp;|[ \t\u00a0]){1,100}/g, " ");
  const blocks: (Bytes | undefined)[] = [];
  let start: number | undefined;
  for (const marker of text.matchAll(MARKER)) {
    budget.spend("parts");
    if (marker[1]?.toUpperCase() === "BEGIN") {
      blocks.push(undefined);
      start = marker.index + marker[0].length;
    } else if (start !== undefined) {
      blocks[blocks.length - 1] = fromBase64(
        text.slice(start, marker.index).replace(FILLER, "").replaceAll("=3D", "="),
      );
      start = undefined;
    }
  }
  return blocks;
}
