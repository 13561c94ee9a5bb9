// Undoes what editors and shells do to a text: byte order marks, UTF-16, and CR as the line end.

import { ascii, type Bytes, utf8 } from "../bytes.ts";

/** The same text in UTF-8, with lines that end in LF or CRLF. Other bytes stay as they are. */
export function normalize(bytes: Bytes): Bytes {
  const [a, b, c, d] = bytes;
  let text = bytes;
  if (a === 0xef && b === 0xbb && c === 0xbf) {
    text = bytes.subarray(3);
  } else if ((a === 0xff && b === 0xfe) || (a && b === 0 && c && d === 0)) {
    text = utf8(new TextDecoder("utf-16le").decode(bytes));
  } else if ((a === 0xfe && b === 0xff) || (a === 0 && b && c === 0 && d)) {
    text = utf8(new TextDecoder("utf-16be").decode(bytes));
  }
  const head = ascii(text.subarray(0, 1024));
  const endsWithCr = head.split(/\r[^\r\n]/).length > head.split("\n").length;
  return endsWithCr ? text.map((byte) => (byte === 0x0d ? 0x0a : byte)) : text;
}
