// Generates letters from a seed. In a template, `@@` is a new word, `##` other content, and `$$` random styles.

import { createHash } from "node:crypto";

export class Random {
  private count = 0;
  private readonly seed: string;

  constructor(seed: string) {
    this.seed = seed;
  }

  below(limit: number): number {
    return createHash("sha256").update(`${this.seed} ${this.count++}`).digest().readUInt32BE() % limit;
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)] as T;
  }

  repeat(min: number, max: number, text: () => string): string {
    return Array.from({ length: min + this.below(max - min + 1) }, text).join("");
  }
}

function withWords(template: string, random: Random): string {
  let count = 0;
  return template.replaceAll("@@", () => `w${count++}${"x".repeat(random.pick([0, 0, 1, 3, 6, 12]))}`);
}

/** Counts towards the length of a block, without a glyph to measure. */
const filler = (length: number): string => "\u200b".repeat(length);

const HONEST_SHEET = `.row{display:flex;justify-content:space-between}.due{float:right}
  .old{text-decoration:line-through}.sum tr:last-child td{font-weight:bold}.preview{display:none}
  p.MsoNormal{margin:0cm;font-size:11.0pt}#note em{font-style:normal}
  .column{display:inline-block;width:48%;vertical-align:top}.line{display:block}.dark{background:#123;color:#eee}`;
const HONEST_CONTAINERS = [
  "<div style='max-width:600px;margin:0 auto;padding:20px'>##</div>",
  "<table width=600 align=center cellpadding=12><tr><td>##<tr><td bgcolor=#eeeeee>##</table>",
  "<table width=100% cellspacing=0 cellpadding=0><tr><td valign=top style='padding:0 8px'>##<td width=30%>@@</table>",
  "<div class=column>##</div> <div class=column>##</div>",
  "<blockquote style='margin:0 0 0 .8ex;border-left:1px #ccc solid;padding-left:1ex'>##</blockquote>",
  "<div class=dark style='padding:12px'>##</div>",
  "<b style='font-weight:normal'>##</b>",
  "<center><font face=Arial size=2 color=#333333>##</font></center>",
  "<ol type=a start=3><li>##<li>@@</ol>",
  "<div dir=rtl>##</div>",
];
const HONEST_CONTENTS = [
  "<p>@@ @@, <b>@@</b> <i>@@ @@</i> <span style='font-weight:700'>@@</span> @@<u>s</u> @@.</p>",
  "<p id=note>@@ <span class=old>90.00</span> 70.00 <s>@@</s> <em>@@</em> <cite>@@</cite></p>",
  "<div class=row><span>@@ 7</span><span>3</span><span>85.00</span></div>",
  "<div style='display:flex'>@@ 12 904.75 @@</div>",
  "<p style='overflow:hidden'>@@ 4<span style='float:right;padding-left:8px'>15.00</span></p>",
  "<p style='overflow:hidden'>@@ 9<span class=due style='margin-left:8px'>60.00</span></p>",
  "<div><span style='display:inline-block;width:220px'>@@ 5</span>" +
    "<span style='display:inline-block'>210.00</span></div>",
  "<table class=sum border=1 cellpadding=6><tr><th>@@<th>@@<th>@@<tr><td nowrap>2026-09-17<td>@@ @@<td>23,904.75" +
    "<tr><td colspan=2>@@<td nowrap>1 380.00</table>",
  "<table cellpadding=4><tr><td rowspan=2>@@<td>1<td>2<tr><td colspan=2>@@</table>",
  `<table cellpadding=3><tr>${"<td>1,380.00".repeat(12)}</table>`,
  "<div style='display:table;border-spacing:8px'><div style='display:table-row'>" +
    "<div style='display:table-cell'>12</div><div style='display:table-cell'>40.00</div></div></div>",
  "<div class=preview>@@</div><p hidden>@@</p><p>@@</p>",
  "<p><!--[if mso]><b>@@</b><![endif]--><!--[if !mso]><!--><a href=https://a.example " +
    "style='display:inline-block;padding:10px 20px;background:#064;color:#fff'>@@ @@</a><!--<![endif]--></p>",
  "<p class=MsoNormal>@@ <!--[if supportFields]>MERGEFIELD<![endif]-->2,340.00<o:p></o:p></p>",
  "<p>@@<span class=line>12</span>500 @@<br>@@</p>",
  "<h1>@@</h1><ul><li>@@<li>@@ <strong>@@</strong></ul><hr>",
  "<pre>@@   @@\n@@</pre>",
  "<p>12<img src=https://a.example/spacer.gif width=20 height=1 alt=''>40.00 @@</p>",
  `<p>@@ ${filler(1000)} @@</p>@@ ${filler(1000)} @@<br><b>@@</b>s 12 904.75`,
  "<dl><dt>@@<dd>@@ 19 %</dl>",
];

/** A letter as mail programs and templates write it. */
export function honestLetter(seed: string): string {
  const random = new Random(seed);
  const block = (depth: number): string =>
    depth === 0 || random.below(3) === 0
      ? random.pick(HONEST_CONTENTS)
      : random.pick(HONEST_CONTAINERS).replaceAll("##", () => block(depth - 1));
  const body = random.repeat(3, 8, () => block(2));
  return `<!DOCTYPE html><style>${HONEST_SHEET}</style>${withWords(body, random)}`;
}

const LENGTHS = "0 1px 3px 40px 160px 900px 9999px -40px -9999px 0.01em 3em 9ch 1% 50% 100% 400% auto 90vw calc(1px)";
const COLORS = "#fff #000 #777 #ff0 #00f white transparent currentcolor rgba(0,0,0,0.01) rgb(255,0,0) canvas";
const HOSTILE_VALUES = Object.entries({
  display:
    "none inline block flex grid list-item table table-row table-cell inline-block inline-flex inline-table contents",
  "display ": "inline block flex table table-row table-cell inline-block inline-grid table-row-group",
  float: "left right",
  position: "absolute fixed relative",
  "clear text-align": "left right both center justify",
  "flex flex-grow opacity z-index": "0 1 9",
  "flex-direction flex-wrap": "row column wrap row-reverse",
  "justify-content align-items": "center flex-end space-between",
  "width max-width height max-height font-size line-height text-indent letter-spacing top left": LENGTHS,
  "width font-size": LENGTHS,
  "margin margin-left margin-right margin-top padding padding-left padding-right padding-top padding-bottom": LENGTHS,
  "margin padding padding-inline": LENGTHS,
  "border border-left border-bottom": "solid 3px_solid_#000 40px_double_#fff",
  "color background": COLORS,
  "background background-color": COLORS,
  "vertical-align": "top bottom middle sub super -40px",
  "vertical-align ": "top bottom sub super",
  "white-space": "nowrap pre pre-wrap",
  direction: "rtl ltr",
  "overflow visibility": "hidden",
  "transform clip-path": "scale(0) inset(50%)",
  "font-family": "monospace Wingdings",
});
export const PICTURE = "data:image/gif;base64,R0lGODlhAQABAIAAAAAAAP///ywAAAAAAQABAAACAkQBADs=";
const HOSTILE_TAGS = "div div p span span b a sub sup small h1 pre blockquote center mark font section button li dd q";
const HOSTILE_CONTAINERS = [
  "<table $$><tr $$><td $$>##<td $$>##<tr $$><td $$>##</table>",
  "<table align=right $$><caption $$>@@</caption><tbody $$><tr $$><td $$>##</table>",
  "<table cellpadding=0 cellspacing=0><tr><td $$>@@<td rowspan=2 $$>##<tr $$><td colspan=3 $$>##</table>",
  "<ol $$><li $$>##<li>@@</ol>",
];
/** With the ways of hiding words that earlier releases were tested against. */
const HOSTILE_CONTENTS = [
  ...Array<string>(12).fill("@@ @@ "),
  "@@",
  "@@ 12 904.75 2026-09-17 @@",
  `<img src="${PICTURE}" width=300 $$>`,
  `@@<img src="${PICTURE}" align=left width=40 height=40 $$>@@`,
  "<img alt='@@ @@' src=cid:missing $$>",
  `<span $$>${"&emsp;".repeat(20)}</span>`,
  "@@<br>@@<hr $$>",
  "<span style='float:right'>@@<br>@@</span><span $$></span>@@",
  "<span dir=rtl $$>(@@    @@)</span>",
  `@@ ${filler(6000)}@@`,
  "<span style='font-size:0'>@@</span><span style='opacity:0'>@@</span><span hidden>@@</span> ",
  "<span style='color:#fff;background:#fff'>@@</span> <span style='color:transparent'>@@</span> ",
  "<div style='max-height:0;overflow:hidden'>@@</div><p style='visibility:hidden'>@@</p>",
  "<p style='position:absolute;left:-9999px'>@@</p><p style='margin-left:-9999px'>@@</p>",
  "<span style='position:absolute;clip:rect(0,0,0,0);width:1px;height:1px;overflow:hidden'>@@</span>",
  "<div style='position:relative;height:4em'><p style='position:absolute;top:2em;margin:0'>@@</p>@@</div>",
  "<sub><sub><sub><small><small><small><font size=1>@@</font></small></small></small></sub></sub></sub> ",
  "<p class=narrow>@@</p><p class=wide>@@</p><p class=paper>@@</p>",
  "<svg><title>@@</title><text>@@</text></svg> <math><mi>@@</mi><td>@@</math> <noembed>@@</noembed> ",
  "<select><option>@@<option selected>@@</select> <input value=@@> <textarea>@@\n@@</textarea>",
  "<select><style></select>@@</style><!--[if mso]>@@<![endif]--><dialog>@@</dialog><iframe>@@</iframe>",
  "<details><summary>@@</summary>@@</details><template>@@</template><bdo dir=rtl>@@</bdo>",
  "<p><font color=#c00><s>@@<p>@@</s></font><table>@@<tr><td>@@</table><b>@@ <i>@@</b> @@</i> ",
  "<li><section><li>@@</section></div></section></article></td></table>@@",
];
const HOSTILE_SHEET = `.narrow,.paper{display:none}@media(max-width:480px){.narrow{display:block}.wide{display:none}}
  @media print{.paper{display:block}p{display:none}}html{height:9px;overflow:hidden}main,.letter,h1~*{display:none}`;
const SELECTORS = ".a .b .a>* .b_.a td tr div>:first-child span p:last-child * body table img nobr data".split(" ");

/** A letter whose styles try to hide, cover or push away its words. */
export function hostileLetter(seed: string): string {
  const random = new Random(seed);
  const word = (list: string): string => random.pick(list.trim().split(" ")).replaceAll("_", " ");
  const declarations = (): string =>
    random.repeat(0, 4, () => {
      const [properties, values] = random.pick(HOSTILE_VALUES);
      return `${word(properties)}:${word(values)}${random.below(12) === 0 ? "!important" : ""};`;
    });
  const block = (depth: number): string => {
    if (depth === 0 || random.below(5) === 0) return random.pick(HOSTILE_CONTENTS);
    const tag = word(HOSTILE_TAGS);
    const container = random.below(4) === 0 ? random.pick(HOSTILE_CONTAINERS) : `<${tag} $$>####</${tag}>`;
    return container.replaceAll("##", () => block(depth - 1));
  };
  const sheet = random.repeat(0, 3, () => `${word(random.pick(SELECTORS))}{${declarations()}}`);
  const body = random
    .repeat(1, 3, () => block(3))
    .replaceAll("$$", () => `class=${word("a b c c")} style="${declarations()}"`);
  return `<style>${HOSTILE_SHEET}${sheet}</style>${withWords(`<p>@@</p>${body}`, random)}`;
}

export const htmlMail = (html: string): string => `Content-Type: text/html; charset=utf-8\r\n\r\n${html}`;

export function multipartMail(subtype: string, ...parts: string[]): string {
  const boundary = `b${parts.join("").length}b`;
  const body = parts.map((part) => `--${boundary}\r\n${part}\r\n`).join("");
  return `Content-Type: multipart/${subtype}; boundary=${boundary}\r\n\r\n${body}--${boundary}--\r\n`;
}

const MARKUP_SOUP = `
  <b> </b> <p> </p> <a_href=https://a.example/ä?b> <a_href=MAILTO:a@b> </a> <table> </table> <tr> <td>
  <td_rowspan=2_colspan=2> <col> <caption> <select> </select> <option> <style> </style> p{color:red} @media{ }
  .ä{float:left} <i_class=ä> <svg> </svg> <math> <mtext> <desc> <title> </title> <template> </template> <!-- --> <form>
  <button> <li> <pre> <textarea> <noscript> <frameset> <input_type=hidden> <base_href=https://b.example> <a_href=c>
  <nobr> <object> <body_id=a> <font_face=Wingdings> þ &amp; &#13; &nbsp; \ufeff 😀 1_000 <img_src=cid:a>
  <img_src="${PICTURE}"> url(${PICTURE} ${"😀x".repeat(900)} ${"1_x_".repeat(900)} @@ @@ @@`;

/** A tree of alternatives with malformed HTML, on which parsers could disagree. */
export function irregularMail(seed: string): string {
  const random = new Random(seed);
  const soup = (): string => random.pick(MARKUP_SOUP.split(/[ \n]+/)).replaceAll("_", " ");
  const leaves = [
    () => htmlMail(random.repeat(1, 40, soup)),
    () => htmlMail(random.repeat(1, 40, soup)),
    () => htmlMail(random.pick(["", "<html><body> <br>&nbsp;</body>", "<style>p{}</style><!-- @@ -->"])),
    () => random.pick(["\r\n@@", "\r\n ", "Content-Type: text/html\r\nContent-Disposition: attachment\r\n\r\n@@"]),
  ];
  const part = (depth: number): string => {
    if (depth === 0 || random.below(3) === 0) return random.pick(leaves)();
    const parts = Array.from({ length: 1 + random.below(3) }, () => part(depth - 1));
    return multipartMail(random.pick(["alternative", "alternative", "mixed", "related"]), ...parts);
  };
  const picture = `Content-Type: image/gif\r\nContent-ID: <a>\r\nContent-Transfer-Encoding: base64\r\n\r\nR0lGODlh`;
  return multipartMail("related", part(2), picture).replace(/@@/g, (_, offset: number) => `w${offset}`);
}
