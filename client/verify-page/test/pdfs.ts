// Writes small PDFs with correct cross-reference tables.

import { binary } from "./support.ts";

/** An attachment gets a file specification, too. */
export type PdfObject = string | { attachment: string };

export const stream = (entries: string, bytes: Uint8Array): string =>
  `<< /Length ${bytes.length} ${entries} >>\nstream\n${Buffer.from(bytes).toString("latin1")}\nendstream`;

export const attached = (bytes: Uint8Array, entries = ""): PdfObject => ({
  attachment: stream(`/Type /EmbeddedFile ${entries}`, bytes),
});

export const pdfWith = (...objects: PdfObject[]): Buffer =>
  append("%PDF-1.7\n", 1, ["<< /Type /Catalog >>", ...objects], "/Root 1 0 R");

/** An incremental update (ISO 32000-1 §7.5.6). */
export function updated(pdf: Buffer, objects: PdfObject[]): Buffer {
  const text = pdf.toString("latin1");
  const field = (name: string): string =>
    new RegExp(`${name}\\s+(\\d+)`).exec(text.slice(text.lastIndexOf("trailer")))?.[1] ?? "";
  return append(
    `${text}\n`,
    Number(field("/Size")),
    objects,
    `/Root ${field("/Root")} 0 R /Prev ${field("startxref")}`,
  );
}

/** A zlib stream of about this length that never yields a byte. */
export const emptyBlocks = (length: number): Buffer =>
  binary(`\x78\x9c${"\x00\x00\x00\xff\xff".repeat(Math.ceil(length / 5))}`);

function append(start: string, first: number, objects: PdfObject[], trailer: string): Buffer {
  const bodies: string[] = [];
  for (const object of objects) {
    if (typeof object === "string") bodies.push(object);
    else bodies.push(object.attachment, `<< /Type /Filespec /EF << /F ${first + bodies.length} 0 R >> >>`);
  }
  let [text, table] = [start, `xref\n0 1\n0000000000 65535 f \n${first} ${bodies.length}\n`];
  for (const [place, body] of bodies.entries()) {
    table += `${String(text.length).padStart(10, "0")} 00000 n \n`;
    text += `${first + place} 0 obj\n${body}\nendobj\n`;
  }
  return binary(
    `${text}${table}trailer\n<< /Size ${first + bodies.length} ${trailer} >>\nstartxref\n${text.length}\n%%EOF\n`,
  );
}
