// Generates hostile and irregular letters from a seed. In a template, `@@` is a new word, `##` other content, and `$$`
// random styles.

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

export function withWords(template: string, random: Random, maxLength = 12): string {
  let count = 0;
  return template.replaceAll("@@", () => `w${count++}${"x".repeat(random.pick([0, 0, 1, 3, 6, maxLength]))}`);
}

/** Counts towards the length of a block, without a glyph to measure. */
const filler = (length: number): string => "\u200b".repeat(length);

const LENGTHS =
  "0 1px 3px 40px 160px 900px 9999px -40px -9999px 0.01em 3em 9ch 1% 50% 100% 400% auto 90vw " +
  "calc(1px) -2em -100% 2rem var(--ink,0px) var(--a) min(0px,(100%_-_600px)*50) max(0px,(600px_-_100%)*9) 50cqi";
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
  "inset right bottom min-width min-height gap flex-basis --a": LENGTHS,
  "grid-area order zoom": "1/1 -1 0.1",
  "table-layout contain content-visibility filter mix-blend-mode": "fixed strict hidden blur(9px) lighten",
  "-webkit-text-fill-color text-shadow box-shadow outline": "#fff 0_0_0_99px_#000 99px_solid_#000",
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
  "<p class=dark>@@</p><p class=hover>@@</p><p class=engine>@@</p>",
  `<span $$>${"&emsp;".repeat(20)}</span>`,
  "@@<br>@@<hr $$>",
  "<span style='float:right'>@@<br>@@</span><span $$></span>@@",
  "<span dir=rtl $$>(@@    @@)</span>",
  `@@ ${filler(18_000)}@@`,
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
  @media print{.paper{display:block}p{display:none}}html{height:9px;overflow:hidden}
  main,.letter,.sheet,h1~*,:host{display:none}
  @media(prefers-color-scheme:dark){.dark{display:none}}.hover:not(:hover){display:none}
  @supports(-moz-appearance:none){.engine{display:none}}@container(width<500px){.wide{display:none}}`;
const SELECTORS =
  ".a .b .a>* .b_.a td tr div>:first-child span p:last-child * body table img x-t wbr html [class]".split(" ");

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

/** A letter with only such styles as let it flow, whose words a narrow screen could still push about. */
export function hostileFlowingLetter(seed: string): string {
  const random = new Random(seed);
  const styles = `width:10% width:20px width:600px max-width:1px min-width:900px height:1px max-height:0 padding:0_9%
    margin-left:300px margin-left:-9px text-indent:-39pt white-space:nowrap line-height:0 font-size:90px direction:rtl
    table-layout:fixed display:table display:inline text-align:right vertical-align:9em border:40px_solid_#eee`;
  const declarations = (): string => random.repeat(0, 3, () => `${random.pick(styles.split(/\s+/))};`);
  const block = (depth: number): string =>
    depth === 0
      ? "@@ @@ "
      : random
          .pick(["<div $$>####</div>", "<span $$>##</span>", "<table $$><tr><td $$>##<td $$>##</table>"])
          .replaceAll("##", () => block(depth - 1));
  const body = block(3).replaceAll("$$", () => `style="${declarations().replaceAll("_", " ")}"`);
  return withWords(body, random);
}

const CSS_SOUP = `
  p .a #b * & > + ~ , ( ) [ ] { { } } ; ; : :not( :is( :has( :root :hover ::before :nth-child(2n+1) [id="b"] img body ä
  😀 " ' \\ \\: /* */ <!-- --> < url( @media @supports @layer @import not or and screen (min-width:40em) (1px<height)
  !important color: width: margin: display: content: --a: --b: font: background: position: grid-area: quotes: red 1 .5
  600px 100% 2rem 3VW -4px 1e3 grid inline-block none fixed var(--a) var(--b) calc( attr(data-a) -moz-x _ _ _ "a" '}'
  p{margin:1px} .a{float:left} {color:red} ;--a:var(--b)_var(--b); ;content:"😀"; ;font-family:Symbol;`;

/** Malformed styles, on which the two filters could disagree. */
export function irregularStyles(seed: string): string {
  const random = new Random(seed);
  const soup = (): string => random.repeat(1, 60, () => random.pick(CSS_SOUP.split(/[ \n]+/)).replaceAll("_", " "));
  const attribute = soup().replaceAll('"', "&quot;");
  return `<style>${soup()}}}p{${soup()}</style><p class=a style="${attribute}">m<img id=b><p>n`;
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
