// Decrypts a sealed mail (age v1) and compares it with the sender's commitment.

import { chacha20poly1305 } from "@noble/ciphers/chacha.js";
import { hkdf } from "@noble/hashes/hkdf.js";
import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";

import { type Bytes, digest, equal, utf8 } from "../bytes.ts";
import { type Lock, unlock } from "../crypto/lock.ts";
import type { Token } from "../crypto/token.ts";
import type { AgeFile } from "./sealed.ts";

const [SALT, NONCE, TAG, CHUNK] = [32, 16, 16, 64 * 1024];

/** Garbage convicts the sender, given that the caller has verified the token, the lock and the file's digest. */
export type Opening = { mail: Bytes } | { garbage: string };

export function unseal(file: AgeFile, lock: Lock, token: Token, content: Bytes): Opening {
  const key = unlock(lock, token);
  if (!key) return { garbage: "the token does not open the lock" };
  const mac = hmac(sha256, hkdf(sha256, key, new Uint8Array(), utf8("header"), 32), file.header);
  if (!equal(mac, file.mac)) return { garbage: "the age header's MAC does not verify" };
  const plaintext = decryptPayload(file.payload, key);
  if (!plaintext) return { garbage: "the payload does not decrypt" };
  if (plaintext.length < SALT) return { garbage: "the plaintext is shorter than its salt" };
  if (!equal(digest(plaintext), content)) return { garbage: "the content is not what the terms commit to" };
  return { mail: plaintext.subarray(SALT) };
}

function decryptPayload(payload: Bytes, fileKey: Bytes): Bytes | undefined {
  const chunks = Math.ceil((payload.length - NONCE) / (CHUNK + TAG));
  if (chunks < 1) return undefined;
  const key = hkdf(sha256, fileKey, payload.subarray(0, NONCE), utf8("payload"), 32);
  const plaintext = new Uint8Array(payload.length);
  for (let number = 0; number < chunks; number++) {
    const chunk = payload.subarray(NONCE + number * (CHUNK + TAG)).subarray(0, CHUNK + TAG);
    const isLast = number === chunks - 1;
    const piece = decryptChunk(key, chunk, number, isLast);
    if (!piece || (piece.length === 0 && number > 0)) return undefined;
    // The sender knows the key, and can make a chunk that is valid both as the last and as an inner one.
    if (isLast && piece.length === CHUNK && decryptChunk(key, chunk, number, false)) return undefined;
    plaintext.set(piece, number * CHUNK);
  }
  return plaintext.subarray(0, payload.length - NONCE - chunks * TAG);
}

function decryptChunk(key: Bytes, chunk: Bytes, number: number, isLast: boolean): Bytes | undefined {
  if (chunk.length < TAG) return undefined;
  const nonce = new Uint8Array(12);
  new DataView(nonce.buffer).setUint32(7, number);
  nonce[11] = Number(isLast);
  try {
    return chacha20poly1305(key, nonce).decrypt(chunk);
  } catch (error) {
    // Any other failure, such as lack of memory, must not accuse the sender.
    if (error instanceof Error && error.message.includes("invalid tag")) return undefined;
    throw error;
  }
}
