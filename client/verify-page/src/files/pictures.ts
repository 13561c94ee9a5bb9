// The pictures that a letter's HTML refers to, found as the recipient's page finds them: see data_urls.rs and
// images_and_links.rs in client/mime/src/mail_viewer. Otherwise only one reader would get a picture's `alt`.

import { ascii, type Bytes, fromBase64, fromHex, hex, joined, utf8 } from "../bytes.ts";
import { LIMITS } from "./html/rules.ts";
import { asciiLowercase, trimAscii } from "./html/text.ts";

/** Further pictures stay in the HTML, and are not shown. */
const MAX_PICTURES = 200;
/** How far before its `;base64,` a `data:` URL can start. */
const MAX_PREFIX = 128;
const MAX_URL_BYTES = 1024;
const SIGNATURES = Object.entries({
  "image/png": /^89504e47/,
  "image/jpeg": /^ffd8ff/,
  "image/gif": /^47494638/,
  "image/webp": /^52494646.{8}57454250/,
  "image/avif": /^.{8}6674797061766966/,
  "image/bmp": /^424d.{8}0{8}/,
});

/** The media type of a picture that browsers show, whatever its declared type. */
export const pictureType = (content: Bytes): string | undefined =>
  SIGNATURES.find(([, signature]) => signature.test(hex(content.subarray(0, 12))))?.[0];

export class PictureResolver {
  private readonly pictures = new Map<string, Bytes>();
  /** Each use of a picture counts. */
  private remainingBytes = LIMITS.pictureBytes;

  /** The first picture with a URL counts. */
  add(url: string, content: Bytes): void {
    const isUsable = url !== "" && utf8(url).length <= MAX_URL_BYTES && pictureType(content) !== undefined;
    if (isUsable && !this.pictures.has(normalize(url))) this.pictures.set(normalize(url), content);
  }

  /** The `data:` URL for a picture's URL in the mail's HTML. */
  resolve(url: string): string | undefined {
    const content = this.pictures.get(normalize(url));
    if (!content || content.length > this.remainingBytes) return undefined;
    this.remainingBytes -= content.length;
    const binary = Array.from(content, (byte) => String.fromCharCode(byte)).join("");
    return `data:${pictureType(content) ?? ""};base64,${btoa(binary)}`;
  }
}

const percentDecode = (text: string): string =>
  text.replace(/(?:%[0-9a-f]{2})+/gi, (run) =>
    new TextDecoder("utf-8", { ignoreBOM: true }).decode(fromHex(run.replaceAll("%", ""))),
  );

/** `cid:` URLs are percent-encoded (RFC 2392). Only the scheme is case-insensitive. */
function normalize(source: string): string {
  const url = percentDecode(trimAscii(source));
  const colon = url.indexOf(":") + 1;
  if (colon === 0) return url;
  return asciiLowercase(url.slice(0, colon)) + (/[^<>](?:.*[^<>])?/s.exec(url.slice(colon))?.[0] ?? "");
}

interface DataPicture {
  /** What the HTML now has instead of the `data:` URL. */
  url: string;
  mediaType: string;
  content: Bytes;
}

/** Replaces each base64 `data:` URL in a tag or in CSS. The new URLs are numbered from `firstNumber`. */
export function extractPictures(source: Bytes, firstNumber: number): { html: Bytes; pictures: DataPicture[] } {
  const text = ascii(source);
  const [chunks, pictures]: [Bytes[], DataPicture[]] = [[], []];
  let [copied, isInTag] = [0, false];
  for (const { 0: mark, index } of text.matchAll(/[<>]|;base64,/gi)) {
    if (mark.length === 1) isInTag = mark === "<";
    if (mark.length === 1 || index < copied) continue;
    if (pictures.length === MAX_PICTURES) break;
    const searchStart = Math.max(copied, index - MAX_PREFIX);
    const start = searchStart + asciiLowercase(text.slice(searchStart, index)).lastIndexOf("data:");
    const isCss = text.slice(Math.max(copied, start - "url( &quot;".length), start).includes("url(");
    if (start < searchStart || !(isInTag || isCss)) continue;
    const isQuoted = /["']$/.test(trimAscii(text.slice(copied, start)));
    const payloadPattern = isCss
      ? /[a-z0-9+/=% \t\r\n]*/iy
      : isQuoted
        ? /[a-z0-9+/=%&#; \t\r\n]*/iy
        : /[a-z0-9+/=%&#;]*/iy;
    payloadPattern.lastIndex = index + mark.length;
    const payload = payloadPattern.exec(text)?.[0] ?? "";
    const url = `cid:${firstNumber + pictures.length}@data.invalid`;
    const mediaType = asciiLowercase(text.slice(start + "data:".length, index).split(";")[0] ?? "");
    pictures.push({ url, mediaType, content: decodePayload(payload) });
    chunks.push(source.subarray(copied, start), utf8(url));
    copied = index + mark.length + payload.length;
  }
  return { html: joined([...chunks, source.subarray(copied)]), pictures };
}

function decodePayload(payload: string): Bytes {
  const unescaped = payload.replace(/&#(x[0-9a-f]{1,4}|\d{1,4});/gi, (_, code: string) =>
    String.fromCharCode(Number(`0${code}`)),
  );
  const digits = percentDecode(unescaped).replace(/[^A-Za-z0-9+/]/g, "");
  return fromBase64(digits.length % 4 === 1 ? digits.slice(0, -1) : digits) ?? new Uint8Array();
}
