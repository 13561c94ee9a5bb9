// The letter that a court reads: the same words as on the recipient's page, or a remark on what may differ.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";

import { letterOf } from "../src/files/attachments.ts";
import type { Letter, Section } from "../src/report.ts";
import { binary, file, multipart, mutations, ROOT } from "./support.ts";

const read = (mail: Buffer | string): Letter =>
  letterOf(typeof mail === "string" ? binary(mail) : mail) ?? assert.fail("past a limit");

const part = (type: string, body: string): string => `Content-Type: ${type}\r\n\r\n${body}`;
const nested = (subtype: string, ...parts: string[]): string => {
  const boundary = parts.join("").length;
  const body = parts.map((one) => `--${boundary}\r\n${one}\r\n`).join("");
  return part(`multipart/${subtype}; boundary=${boundary}`, `${body}--${boundary}--\r\n`);
};

/** In the form `(remark) text [mark: text]`, or `<omission>`. Of HTML it has the text, and `[img]` for a picture. */
function outline({ remarks, content }: Section): string {
  const text =
    typeof content === "string"
      ? `<${content}>`
      : "markup" in content
        ? content.markup
            .replace(/^.*<\/style>|<\/template>.*/gs, "")
            .replace(/<[^>]*>/g, (tag) => (/^<img (?!.* x-missing)/.test(tag) ? "[img]" : ""))
        : content.map((span) => (span.mark ? `[${span.mark}: ${span.text}]` : span.text)).join("");
  return [...remarks.map((one) => `(${one})`), text.trim()].join(" ");
}

const outlines = (mail: Buffer | string): string[] => read(mail).sections.map(outline);
const htmlText = (html: string): string => outlines(part("text/html", html)).join().replace("(html) ", "");

test("shows or names the viewer's sample mails", () => {
  // The gateway's tests of the recipient's page expect the same words. court.test.ts compares the files.
  const expected: Record<string, RegExp> = {
    "apple-plain-nonl": /^Deposit for flat 12¶<picture>¶500 EUR are kept\.$/,
    calendar: /^\(html\) ¶<calendar>$/,
    "charset-big5": /^合約六月到期$/,
    "charset-gb2312": /^合同六月到期$/,
    "charset-iso-2022-jp": /^契約は六月に終了します$/,
    "charset-ks_c_5601-1987": /^계약은 유월에 끝납니다$/,
    // Some versions of Node lack the euro sign of Windows-1252, so browser.test.ts checks that.
    "charset-meta-only": /^\(html\) Kündigung: 900 .$/,
    "charset-undeclared": /^\(charset\) Kündigung: 900 . Gebühr$/,
    "charset-windows-874": /^สัญญาสิ้นสุด$/,
    "cid-background": /The plan is below\./,
    "cid-link": /See the scan\.$/,
    "cid-prefix": /the photo is attached\.\s*\[img\]/,
    "data-uri": /Pay with this code:\s*\[img\]\s*Thanks$/,
    flowed: /the outstanding rent at \S+\/2026-114 by Friday, thank you\.\nFrom now on/,
    "font-many": /line 0\s*line 1.*line 7/s,
    "inline-txt": /^The list is attached\.¶\(file\) LIST CONTENT$/,
    "outlook-table": /Amount due\s*Pay by\s*900/,
    rfc2231: /^see files$/,
    "rtl-html": /ينتهي العقد في 30 .*900 EUR/s,
    "rtl-plain": /^החוזה מסתיים .*900 EUR/s,
    "smime-opaque": /^<smime>$/,
    "split-word": /^x$/,
    "style-sheet": /The rent is 800 900\./,
    tnef: /^The notice is attached\.¶<tnef>$/,
    "unnamed-pdf": /^$/,
    uuencode: /^\(encodedBlock\) Invoice below\.\s+begin 644 invoice\.pdf/,
    "wide-table": /Balance\s*2026-12-01.*12,500\.00$/s,
    "x-uuencode": /^Invoice\.$/,
  };
  for (const name of readdirSync(`${ROOT}client/mime/samples`)) {
    const mail = file(`client/mime/samples/${name}`);
    assert.match(outlines(mail).join("¶"), expected[name.replace(".eml", "")] ?? assert.fail(name));
    assert.equal(read(mail).isAmbiguous, false, name);
    assert.deepEqual(outlines(mail.toString("latin1").replaceAll("\r\n", "\n")), outlines(mail), name);
  }
});

test("shows one version, and lists or names the others", () => {
  const html = nested("related", part("text/html", "Pay 900"), part("image/png", "x"));
  const others = ["text/rtf", "text/watch-html", "application/pdf", "message/rfc822"].map((type) => part(type, "x"));
  const mail = nested("alternative", "\r\nPay 100", part("text/html", "Pay 500"), html, ...others);
  assert.deepEqual(outlines(mail), ["(html) Pay 900", "<rtf>", "<other>", "<other>", "<message>"]);
  assert.deepEqual(
    read(mail).alternatives.map(({ mediaType, content }) => `${mediaType} ${Buffer.from(content).toString()}`),
    ["text/plain Pay 100", "text/html Pay 500"],
  );
});

test("remarks on texts that programs may skip", () => {
  assert.deepEqual(outlines(nested("related", "\r\nA", part("text/html", "B"))), ["(file) A", "(html) (file) B"]);
  const picture = part("image/png\r\nContent-ID: <p>", "x");
  assert.deepEqual(outlines(nested('related; start="<p>"', "\r\nA", picture)), ["(file) A"]);
  const around = (preamble: string): string => part("multipart/mixed; boundary=b", `${preamble}\n--b\n\nB\n--b--\nC`);
  assert.deepEqual(outlines(around("A")), ["(stray) A", "B", "(stray) C"]);
  assert.deepEqual(outlines(around("Dies ist eine mehrteilige Nachricht im MIME-Format.")), ["B", "(stray) C"]);
  assert.deepEqual(outlines(around("This is a multi-part message in MIME format.")), ["B", "(stray) C"]);
});

test("reads irregular mails as recipients do, and warns", () => {
  const twoWays = "--a\r\n\r\nPay 900\r\n--a--\r\n--b\r\n\r\nPay 100\r\n--b--\r\n";
  for (const mail of [
    part("multipart/mixed; boundary=a; boundary=b", twoWays),
    part("multipart/mixed; boundary=b; boundary*0=a", twoWays),
    part("multipart/mixed; boundary=a\r\nContent-Type: multipart/mixed; boundary=b", twoWays),
    part("multipart/mixed; boundary=a", "--a\r\n\r\nPay 900"),
    part("multipart/mixed; boundary=a", "Pay 900"),
    part("multipart/mixed; boundary=a (comment)", twoWays),
    part("text/plain charset=utf-8", "Pay 900"),
    part("multipart/mixed; boundary=a charset=x", "--a\r\n\r\nPay 900\r\n--a--"),
    part(`text/plain; x=${"x".repeat(17_000)}; charset=utf-8`, "Pay 900"),
    part("text/plain\r\nContent-Type: image/png", "Pay 900"),
    "Subject: x\r\nPay 900\r\n\r\nPay 100",
    "Subject: x\r\nPay 900\r\nTo: y\r\n\r\nPay 100",
    "Subject: x\r\nPay 900\r\nContent-Type: text/plain\r\n\r\nPay 100",
    "Subject: x\r\nPay 900\r\nContent-Type: text/plain\r\njunk\r\n\r\nPay 100",
    "Content-Type: text/plain\r\nPay 900\r\nContent-Type: text/plain\r\n\r\nPay 100",
    "Pay 900\r\nby Friday\r\nContent-Type: text/plain\r\n\r\nPay 100",
    "\xef\xbb\xbfSubject: x\r\n\r\nPay 900",
    "Content-Transfer-Encoding: quoted-printable\r\n\r\nPay 900 =ZZ",
    "Content-Transfer-Encoding: base64\r\n\r\nUGF5IDkwMA",
  ]) {
    assert.match(outlines(mail)[0] ?? "", /^(\(stray\) )?Pay 900/, mail);
    assert.ok(read(mail).isAmbiguous, mail);
  }
  assert.deepEqual(read("Subject: A\nSubject: B\n\n").header.flat(), ["subject", "A", "subject", "B"]);
});

test("warns of syntax that recipients read differently", () => {
  const attached = (name: string, body = "x"): string => `Content-Disposition: attachment; ${name}\r\n\r\n${body}`;
  const inFile = (line: string): string =>
    part("multipart/mixed; boundary=b", `--b\r\n${attached("filename=a", `${line}\r\nPay 100`)}\r\n--b--`);
  const quotedPrintable = (body: string): string => `Content-Transfer-Encoding: quoted-printable\r\n${body}`;
  const uuencode = (line: string): string => `Content-Transfer-Encoding: uuencode\r\n\r\n${line}\r\nend`;
  const parts = (count: number): string => nested("mixed", ...Array<string>(count).fill("\r\nx"));
  const pairs: [regular: string, irregular: string][] = [
    [inFile("--c"), inFile(`--b${" ".repeat(70_000)}x`)],
    [inFile("--b \r\n"), inFile(`--b${" ".repeat(70_000)}\r\n`)],
    [inFile("x -b"), inFile("x --b")],
    ["X: x\r\nPay: 100\r\n\r\n", `${"X".repeat(70_000)}: x\r\nPay: 100\r\n\r\n`],
    [part('text/plain; charset="utf-16le"', "xx"), part('text/plain; charset="utf-16le;"', "xx")],
    [part("text/plain; charset=us-ascii (Plain text)", "xx"), part("text/plain; charset=utf-16le'x", "xx")],
    [part('text/plain; x="; charset=utf-16le; y="', "xx"), part('text/plain; x=\f"; charset=utf-16le; y="', "xx")],
    [attached("filename*1=b; filename*0=a"), attached("filename=notice.pdf; filename*1=advert.pdf")],
    [attached("filename=a; filename*=utf-8''a"), attached("filename*=utf-8''a; filename*0*=utf-8''b")],
    [quotedPrintable(attached("filename=a", "=39")), quotedPrintable(attached("filename=a", "=39=ZZ"))],
    [quotedPrintable("\r\n9=20\r\n00"), quotedPrintable("\r\n9=\r00")],
    [quotedPrintable(`\r\n${"9".repeat(40_000)}`), quotedPrintable(`\r\n${"9".repeat(50_000)}`)],
    [quotedPrintable("\r\n9\n00\n"), quotedPrintable("\r\n9\n00\r\n")],
    [uuencode("#8 )C"), uuencode("#8\t)C")],
    [uuencode("#8`)C"), uuencode("#8\r)C")],
    [uuencode("#86)C"), uuencode("#8\x80)C")],
    [uuencode("#86)C".padEnd(998)), uuencode("#86)C".padEnd(999))],
    [uuencode("M\r\n"), uuencode("M\r\n".repeat(100))],
    [attached("filename*0*=utf-8''a; filename*1*=b"), attached("filename*0*=a; filename*1*=x'y'.pdf")],
    [attached('filename="=?utf-8?q?a_b?="'), attached('filename="=?utf-8?q?a b?="')],
    ["Subject: =?iso-8859-1?q?=FC?= \xc3\xbc\r\n\r\n", "Subject: =?iso-8859-1?q?\xc3\xbc?=\r\n\r\n"],
    ["Subject: A\r\n\r\n", "Subject: A\r\nSubject: B\r\n\r\n"],
    ["Subject: A\r\n B\r\n\r\n", `Subject: A${" ".repeat(17_000)}B\r\n\r\n`],
    ["Subject: \xd0\x94\r\n\r\n", "Subject: \xe4\xc1\r\n\r\n"],
    ["Subject: =?utf-8?b?OTAw?=\r\n\r\n", "Subject: =?utf-7?b?OTAw?=\r\n\r\n"],
    [part("text/html", "<!-- -->A"), part("text/html", "<!-- --\0>A")],
    [parts(999), parts(1000)],
  ];
  const wrong = pairs.filter(([regular, irregular]) => read(regular).isAmbiguous || !read(irregular).isAmbiguous);
  assert.deepEqual(
    wrong.map(([regular]) => regular.slice(0, 80)),
    [],
  );
});

test("warns of a footer after base64", () => {
  assert.ok(read("Content-Transfer-Encoding: base64\r\n\r\nYWJj\r\n\r\n-- \r\nfooter").isAmbiguous);
});

test("reads a raw byte in an encoded word", () => {
  assert.deepEqual(read("Subject: =?iso-8859-1?Q?Gr\xfcn?=\r\n\r\n").header, [["subject", "Grün"]]);
});

test("drops the padding of quoted-printable lines", () => {
  const type = "text/plain; name=a; format=flowed; delsp=yes\r\nContent-Transfer-Encoding: quoted-printable";
  const mail = part(type, "9\t \r\n0=20\r\n0 =\r\nEUR");
  assert.deepEqual(outlines(mail), ["(file) 9\n00 EUR"]);
  assert.equal(Buffer.from(read(mail).attachments[0]?.content ?? []).toString(), "9\r\n0 \r\n0 EUR");
});

// The cases of `irregular_quoted_printable_keeps_its_hash` in client/mime, and a soft line break before the delimiter.
test("decodes a quoted-printable file to the bytes that its certificate lists", () => {
  const type = "application/octet-stream; name=a\r\nContent-Transfer-Encoding: quoted-printable";
  for (const [encoded, expected] of [
    ["a\r\nb ", "a\r\nb "],
    ["a\r\nb\nc\r\n", "a\r\nb\r\nc\r\n"],
    ["a \f\nb\n", "a\nb\n"],
    ["a\rb =\r\nc= ", "ab c"],
    ["a\r\nb=", "a\r\nb"],
    ["a=3D", "a="],
  ] as const) {
    const [attachment] = read(nested("mixed", part(type, encoded))).attachments;
    assert.equal(Buffer.from(attachment?.content ?? []).toString(), expected, JSON.stringify(encoded));
  }
});

test("names an unknown encoding, and uuencode that claims too much", () => {
  const encoded = (name: string, body: string): string => `Content-Transfer-Encoding: ${name}\r\n\r\n${body}`;
  assert.deepEqual(outlines(encoded("uuencode", "begin 644 a\r\n#86)C\r\n`\r\nend")), ["abc"]);
  assert.deepEqual(outlines(encoded("uuencode", "_\n".repeat(100))), ["<encoding>"]);
  assert.deepEqual(outlines(encoded("rot13", "nop")), ["<encoding>"]);
});

test("names a picture whatever its declared type", () => {
  for (const content of ["\x89PNG\r\n\x1a\n", "\xff\xd8\xff", "GIF89a", "RIFF1234WEBP"])
    assert.deepEqual(outlines(nested("mixed", "\r\nA", part("application/pdf", content))), ["A", "<picture>"]);
  assert.deepEqual(outlines(nested("mixed", "\r\nA", part("application/pdf", "%PDF-"))), ["A"]);
});

test("remarks on text that recipients get as files", () => {
  const mails = [
    part("text/plain; format=flowed", "We \r\nbegin 644 evictions\r\nend"),
    nested("related", "\r\nA", part("text/html\r\nContent-Disposition: attachment", "B")),
    nested('related; start="a<b"', "Content-ID: ab\r\n\r\nA", part("a/b\r\nContent-ID: a<b", "B")),
    nested('related; start="<a>"', "Content-ID: <a>\r\n\r\nA", part("a/b", "B")),
  ];
  assert.deepEqual(
    mails.map((mail) => read(mail).sections[0]?.remarks),
    [["encodedBlock"], ["file"], ["file"], []],
  );
});

test("remarks on characters that may look different", () => {
  for (const [charset, body, expected] of [
    ["utf-7", "+ADk-00", "(charset) +ADk-00"],
    ["utf-16le", "\xef\xbb\xbf900", "(charset) 900"],
    ["utf-16", "\xfe\xff\x009", "9"],
    ["utf-8", "\xef\xbb\xbf900", "900"],
    ["utf-8", "\xc3\xa4\xc3\xb6\xff", "(charset) äö\ufffd"],
    ["utf-8", "\xe2\x80\xae009", "(direction) \u202e009"],
    ["utf-8", "\x01".repeat(100), "<binary>"],
    ["utf-8", `A${"\r\n ".repeat(501)}B`, "A\n[gap: 500]\n B"],
  ] as const)
    assert.deepEqual(outlines(part(`text/plain; charset=${charset}`, body)), [expected]);
});

test("remarks on plain text with columns, which older gateways did not keep", () => {
  const remarksOn = (text: string): string[] | undefined => read(part("text/plain", text)).sections[0]?.remarks;
  assert.deepEqual(["Rent\t900", "Rent  900", "Pay it.  Thanks"].map(remarksOn), [["columns"], ["columns"], []]);
  const afterEmoji = (count: number): string[] | undefined =>
    read(part("text/plain; charset=utf-8", `${"\xf0\x9f\x8f\xa0".repeat(count)}\t900`)).sections[0]?.remarks;
  assert.deepEqual([200, 201].map(afterEmoji), [["columns"], []]);
});

test("draws and lists embedded pictures", () => {
  const url = "data:image/gif;base64,R0lG\nODlh";
  const html = `<style>p{background:url(${url})}v\\:*{behavior:url(#default#VML)}@font-face{src:url(a.woff)}</style>
    <p>A<img src="${url}&#43;%2B+/">`;
  assert.equal(htmlText(html), "A[img]");
  const { attachments, pictures } = read(part("text/html", html));
  assert.deepEqual(attachments, []);
  assert.deepEqual(
    pictures.map(({ mediaType, content }) => `${mediaType} ${Buffer.from(content).toString("base64")}`),
    ["image/gif R0lGODlh", "image/gif R0lGODlh+++/"],
  );
});

test("names a text past a limit", () => {
  const attributes = (count: number): string => Array.from({ length: count }, (_, i) => `a${i}`).join(" ");
  const cases: [(size: number) => string, number, number][] = [
    [(size) => "<div>".repeat(size), 250, 100_000],
    [(size) => "<p>".repeat(size), 49_000, 50_001],
    [(size) => "<p>x".repeat(size), 24_000, 50_000],
    [(size) => "<div>".repeat(200) + "<br>".repeat(size), 14_000, 21_000],
    [(size) => `<!--${"x    ".repeat(size)}-->`, 10_000, 17_000],
    [(size) => `<p ${attributes(size)}>`, 64, 65],
    [(size) => `<p><b title=${"x".repeat(100_000)}>${"<p>x".repeat(size)}`, 30, 50],
  ];
  for (const [html, below, above] of cases) {
    assert.match(htmlText(`${html(below)}end`), /end$/);
    assert.match(htmlText(`${html(above)}end`), /<tooLong>$/);
  }
  const long = "x".repeat(600_000);
  assert.deepEqual(outlines(multipart(`\r\n${long}`, `\r\n${long}`, "\r\nend")), [
    `(long) ${long}`,
    "<tooLong>",
    "(long) end",
  ]);
});

test("remarks on a text after others that use up the recipient's limit", () => {
  const blankEpilogue = nested("mixed", "\r\nA") + " ".repeat(300_000);
  const unknownEncoding = `Content-Transfer-Encoding: x-other\r\n\r\n${"x".repeat(300_000)}`;
  for (const filler of [blankEpilogue, unknownEncoding, `\r\n${"x".repeat(9_000_000)}`])
    assert.equal(outlines(nested("mixed", filler, "\r\nend")).pop(), "(long) end");
});

test("no mutation loses a word silently", () => {
  const mail = nested("mixed", nested("alternative", "\r\nFIRST", part("text/html", "SECOND")), "\r\nTHIRD");
  for (const [name, bytes] of mutations(binary(mail), 5000)) {
    const { sections, attachments, alternatives } = read(bytes);
    const files = [...attachments, ...alternatives];
    const output = [...sections.map(outline), ...files.map(({ content }) => Buffer.from(content).toString())];
    for (const word of ["FIRST", "SECOND", "THIRD"].filter((one) => bytes.includes(`\n${one}\r`)))
      assert.ok(output.join().includes(word), `${name}: ${word}`);
  }
});
