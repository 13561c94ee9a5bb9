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

/** In the form `1/2 (remark) text [mark: text]`, or `<omission>`. */
function outline({ versions, remarks, content }: Section): string {
  const text =
    typeof content === "string"
      ? `<${content}>`
      : content.map((span) => (span.mark ? `[${span.mark}: ${span.text}]` : span.text)).join("");
  return [
    ...versions.map(({ number, of }) => `${number}/${of}`),
    ...remarks.map((one) => `(${one})`),
    text.trim(),
  ].join(" ");
}

const outlines = (mail: Buffer | string): string[] => read(mail).sections.map(outline);
const htmlText = (html: string): string => outlines(part("text/html", html)).join().replace("(html) ", "");

test("shows or names the viewer's sample mails", () => {
  // The gateway's tests of the recipient's page expect the same words. court.test.ts compares the files.
  const expected: Record<string, RegExp> = {
    "apple-plain-nonl": /^Deposit for flat 12¶<picture>¶500 EUR are kept\.$/,
    calendar: /^1\/3 ¶2\/3 \(html\) ¶3\/3 <calendar>$/,
    "charset-big5": /^合約六月到期$/,
    "charset-gb2312": /^合同六月到期$/,
    "charset-iso-2022-jp": /^契約は六月に終了します$/,
    "charset-ks_c_5601-1987": /^계약은 유월에 끝납니다$/,
    // Some versions of Node lack the euro sign of Windows-1252, so browser.test.ts checks that.
    "charset-meta-only": /^\(html\) Kündigung: 900 .$/,
    "charset-undeclared": /^\(charset\) Kündigung: 900 . Gebühr$/,
    "charset-windows-874": /^สัญญาสิ้นสุด$/,
    "cid-background": /The plan is below\.\s+\[picture: \]¶<picture>$/,
    "cid-link": /See the scan \[link: cid:scan@example.org\]\.$/,
    "cid-prefix": /the photo is attached\.\s+\[picture: \]¶<picture>$/,
    "data-uri": /Pay with this code:\s+\[picture: \]\s+Thanks$/,
    flowed: /the outstanding rent at \S+\/2026-114 by Friday, thank you\.\nFrom now on/,
    "font-many": /line 0\nline 1\n.*line 7\n/s,
    "inline-txt": /^The list is attached\.¶\(file\) LIST CONTENT$/,
    "outlook-table": /Amount due \| Pay by\n900/,
    rfc2231: /^see files$/,
    "rtl-html": /ينتهي العقد في 30 .*900 EUR/s,
    "rtl-plain": /^החוזה מסתיים .*900 EUR/s,
    "smime-opaque": /^<smime>$/,
    "split-word": /^x$/,
    "style-sheet": /The rent is \[struck: 800\] 900\.\s+HIDDEN PREHEADER\s+New price \[struck: /,
    tnef: /^The notice is attached\.¶<tnef>$/,
    "unnamed-pdf": /^$/,
    uuencode: /^\(encodedBlock\) Invoice below\.\s+begin 644 invoice\.pdf/,
    "wide-table": /Credit \| Balance\n2026-12-01 \| .* \| 0\.00 \| 12,500\.00$/,
    "x-uuencode": /^Invoice\.¶<encoding>$/,
  };
  for (const name of readdirSync(`${ROOT}client/mime/samples`)) {
    const mail = file(`client/mime/samples/${name}`);
    assert.match(outlines(mail).join("¶"), expected[name.replace(".eml", "")] ?? assert.fail(name));
    assert.equal(read(mail).isAmbiguous, false, name);
    assert.deepEqual(outlines(mail.toString("latin1").replaceAll("\r\n", "\n")), outlines(mail), name);
  }
});

test("shows or names every version", () => {
  const html = nested("related", part("text/html", "Pay 900"), part("image/png", "x"));
  const others = ["text/rtf", "text/watch-html", "application/pdf", "message/rfc822"].map((type) => part(type, "x"));
  assert.deepEqual(outlines(nested("alternative", "\r\nPay 100", html, ...others)), [
    "1/6 Pay 100",
    "2/6 (html) Pay 900",
    "2/6 <picture>",
    "3/6 <rtf>",
    "4/6 <other>",
    "5/6 <other>",
    "6/6 <message>",
  ]);
});

test("remarks on texts that programs may skip", () => {
  assert.deepEqual(outlines(nested("related", "\r\nA", part("text/html", "B"))), ["(file) A", "(html) (file) B"]);
  const picture = part("image/png\r\nContent-ID: <p>", "x");
  assert.deepEqual(outlines(nested('related; start="<p>"', "\r\nA", picture)), ["(file) A", "<picture>"]);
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
    part("text/plain charset=utf-7", "Pay 900"),
    part(`text/plain; x=${"x".repeat(17_000)}; charset=utf-8`, "Pay 900"),
    part("text/plain\r\nContent-Type: image/png", "Pay 900"),
    "Subject: x\r\nPay 900\r\n\r\nPay 100",
    "\xef\xbb\xbfSubject: x\r\n\r\nPay 900",
    "Content-Transfer-Encoding: quoted-printable\r\n\r\nPay 900 =ZZ",
    "Content-Transfer-Encoding: base64\r\n\r\nUGF5IDkwMA",
  ]) {
    assert.match(outlines(mail)[0] ?? "", /^Pay 900/, mail);
    assert.ok(read(mail).isAmbiguous, mail);
  }
  assert.deepEqual(read("Subject: A\nSubject: B\n\n").header.flat(), ["subject", "A", "subject", "B"]);
});

test("warns of syntax that recipients read differently", () => {
  const attached = (name: string, body = "x"): string => `Content-Disposition: attachment; ${name}\r\n\r\n${body}`;
  const inFile = (line: string): string =>
    part("multipart/mixed; boundary=b", `--b\r\n${attached("filename=a", `${line}\r\nPay 100`)}\r\n--b--`);
  const quotedPrintable = (body: string): string => `Content-Transfer-Encoding: quoted-printable\r\n${body}`;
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

test("shows HTML that only some programs display", () => {
  const cases = {
    "Pay<!-- --\0> nothing<!-- -->": "Pay nothing",
    "Pay <math><title>nothing": "Pay [embedded: math]nothing",
    "Pay <noembed>nothing": "Pay nothing",
    "Pay <!--[if mso]><b>nothing</b><![endif]-->": "Pay nothing",
    "<!--[if gte mso 9]><xml><o:PixelsPerInch>96</o:PixelsPerInch></xml><![endif]-->Pay": "Pay",
    [`Pay${"<!--[if mso]>".repeat(10_000)}`]: "Pay",
  };
  assert.deepEqual(Object.keys(cases).map(htmlText), Object.values(cases));
});

test("drops the padding of quoted-printable lines", () => {
  const type = "text/plain; name=a; format=flowed; delsp=yes\r\nContent-Transfer-Encoding: quoted-printable";
  const mail = part(type, "9\t \r\n0=20\r\n0 =\r\nEUR");
  assert.deepEqual(outlines(mail), ["(file) 9\n00 EUR"]);
  assert.equal(Buffer.from(read(mail).attachments[0]?.content ?? []).toString(), "9\r\n0 \r\n0 EUR");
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

test("HTML keeps its meaning as text", () => {
  for (const [html, expected] of Object.entries({
    "<title>T</title><script>s</script><!-- c -->9<b>00</b> &euro;<noscript>!</noscript>": "900 €!",
    "<!-->A<!-- --!>B<table>C<td>D": "ABC\n\nD",
    "<table><tr><td><td><p>1</p><td><td>2<tr><td>3</table>4": "| 1 |  | 2\n3\n\n4",
    "<ol start=4><li><p>A<ol type=a><li>B<li value=27>C</ol><li>D</ol>": "4. A\n\n   a. B\n   aa. C\n5. D",
    "<ol type=I start=14 reversed><li>A<li>B</ol><ul><li>C": "XIV. A\nXIII. B\n• C",
    "do <i hidden><s>not</s></i> pay <del>1</del>10<sup>2</sup>": "do [struck: not] pay [struck: 1]10[sup: 2]",
    "<i class='a b'>A</i><i id=c>B</i><i class=c>C</i><style>.b,#c{text-decoration:line-through}</style>":
      "[struck: A][struck: B]C",
    "<p><i class=a>1</i> <i class=b>2</i><style>.a{display:none}.a{display:inline} p .b{display:none}</style>": "1 2",
    "<bdo dir=rtl>009</bdo><input value=1><input type=checkbox checked>": "0091☑",
    "<svg><text>A</text></svg><img alt=B>": "[embedded: svg]A[picture: B]",
    "<a href=https://a.example>https://a.example</a> <a href=//b.example>a</a>":
      "https://a.example a [link: //b.example]",
    "A<a href='The lease ends.'></a><a href='Note: it ends'></a><a href='https://a.example/b c'></a>":
      "A [link: https://a.example/b%20c]",
    "<i style=display:block>Flat 12</i>500 <i style=display:inline-block>EUR</i>": "Flat 12\n500 EUR",
    "A<br><br>B<pre>1  2\n3</pre>": "A\n\nB\n\n1  2\n3",
  }))
    assert.equal(htmlText(html), expected);
});

test("HTML keeps quotations, columns and labels", () => {
  const headings = "<table><tr><th>Item<th>Debit<th>Credit<tr>";
  for (const [html, expected] of Object.entries({
    "<blockquote>A<br>B<blockquote><p>C</blockquote><pre>D\nE\n</pre></blockquote>F":
      "> A\n> B\n\n> > C\n\n> D\n> E\n\nF",
    "<blockquote><ol><li>A<li>B</ol><!--[if mso]><p>C<![endif]-->": "> 1. A\n> 2. B\n\n> C",
    [`${headings}<td colspan=2>Deposit<td>2,800`]: "Item | Debit | Credit\nDeposit |  | 2,800",
    [`${headings}<td rowspan=2>Rent<td>1<tr><td><td>2<tr><td>Fee`]: "Item | Debit | Credit\nRent | 1\n |  | 2\nFee",
    [`${headings}<td>Rent<td>1<br>2<td>3`]: "Item | Debit | Credit\nRent | 1\n | 2 | 3",
    [`${headings}<td><table><td>A<td>B</table><td>1`]: "Item | Debit | Credit\nA ¦ B | 1",
    [`${headings}<td><table><td>A<td>B`]: "Item | Debit | Credit\nA ¦ B",
    "<table><td><blockquote>A</blockquote><td>B": "> A\n | B",
    "<table><tfoot><td>Sum<tbody><td rowspan=0>A<td>1<tr><td>2<thead><td>Item": "Item\nA | 1\n | 2\nSum",
    "<ol style='list-style-type:lower-alpha'><li>A<li style='list-style:\"b) \"'>B</ol>": "a. A\nb) B",
    "<style>ol.x{list-style:upper-roman}</style><ol class=x type=a start=4><li>A</ol>": "IV. A",
    "<style>ol ol{list-style-type:lower-alpha}</style><ol><li>A<ol><li>B</ol><li>C": "1. A\n   a. B\n2. C",
    "<q>A <q>B</q></q>": "“A ‘B’”",
  }))
    assert.equal(htmlText(html), expected);
});

test("names every picture, and lists embedded ones", () => {
  const url = "data:image/gif;base64,R0lG\nODlh";
  const html = `<style>p{background:url(${url})}v\\:*{behavior:url(#default#VML)}@font-face{src:url(a.woff)}</style>
    <p>A<img src="${url}&#43;%2B+/">`;
  assert.equal(htmlText(html), "A[picture: ]\n\n[picture: ]");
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
    [(size) => `<table>${"<td colspan=1000>".repeat(size)}`, 10, 12],
    [(size) => `${"<blockquote>".repeat(200)}<pre>${"x\n".repeat(size)}`, 1000, 1_000_000],
    [(size) => `<p ${attributes(size)}>`, 64, 65],
    [(size) => `<p><b title=${"x".repeat(100_000)}>${"<p>x".repeat(size)}`, 100, 200],
  ];
  for (const [html, below, above] of cases) {
    assert.match(htmlText(`${html(below)}end`), /end$/);
    assert.equal(htmlText(`${html(above)}end`), "<tooLong>");
  }
  const long = "x".repeat(600_000);
  assert.deepEqual(outlines(multipart(`\r\n${long}`, `\r\n${long}`, "\r\nend")), [
    `(long) ${long}`,
    "<tooLong>",
    "(long) end",
  ]);
});

test("no mutation loses a word silently", () => {
  const mail = nested("mixed", nested("alternative", "\r\nFIRST", part("text/html", "SECOND")), "\r\nTHIRD");
  for (const [name, bytes] of mutations(binary(mail), 5000)) {
    const { sections, attachments } = read(bytes);
    const output = [...sections.map(outline), ...attachments.map(({ content }) => Buffer.from(content).toString())];
    for (const word of ["FIRST", "SECOND", "THIRD"].filter((one) => bytes.includes(`\n${one}\r`)))
      assert.ok(output.join().includes(word), `${name}: ${word}`);
  }
});
