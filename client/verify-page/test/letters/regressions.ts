// Letters that have failed in an engine. Each run checks them first.

import { PICTURE } from "./generator.ts";

/** More than two pages. */
const CLAUSES = Array.from({ length: 70 }, (_, index) => `<p style=font-size:23px;margin:0>w${index}</p>`).join("");

const columns = (count: number): string =>
  Array.from({ length: count }, (_, index) => `<td>${index}44,000.00`).join("");

/** Small cases share a letter, since printing takes most of the time. */
export const HONEST_REGRESSIONS = [
  [
    "<p><span style='margin-right:5px'>12</span>40.00 <span style='padding-right:4px'>7</span>85.00",
    "<p>12<span style='margin-left:2ch'>41.00</span> 7<span style='padding-inline-start:1em'>86.00</span>",
    "<style>.due{float:right;display:inline}</style><p>9<span class=due>60.00</span>",
    "<style>.preview{display:none;position:absolute}</style><p class=preview>w1</p>w2",
    "<table><tr style='display:none;float:left'><td>w1<tr><td>w2</table><h1 style='font-weight:inherit'>w3</h1>",
    ...["flow-root", "table-caption", "table-header-group", "table-footer-group"].map(
      (display) => `<p>12<span style='display:${display}'>40.00</span>`,
    ),
    "<p style='display:inline-grid;grid-template-columns:1fr 1fr;gap:9px'><span>12</span><span>42.00</span>",
    "<h2 style='font:16px/20px Arial'>w1 <b>w2</b></h2>",
    "<p style='font:italic 700 14px Arial'>w3 <i style='font:9pt a'>w4</i>",
    "<style>.label{clip:rect(0,0,0,0)}p>.label{clip:auto}</style><p><span class=label>w6</span></p>",
    // Only the box that has the line would cut it off.
    "<div style=overflow:hidden><p style=white-space:nowrap;width:20px>1.00 2.00 3.00 4.00 5.00 6.00</div>",
    // Indentation is not taken for attributes.
    `<p style="${`color:red;\n${" ".repeat(60)}`.repeat(400)}">w1</p>`,
    // The original has a scroll bar for these.
    "<div style='width:100%;padding:0 30px;text-align:right'>1,250.00</div>",
    "<table style='width:100%;margin-left:40px'><td>w5<td align=right>1,260.00</table>",
  ].join(""),
  // Wrappers that are narrower than their table, and a float that is longer than a page.
  "<div style=max-width:500px><table style='table-layout:fixed;width:100%'><td>" +
    `<table><tr>${columns(16)}</table></table></div>` +
    `<div style=float:left>${CLAUSES}</div>`,
  // Each amount stands beside its line of the cell before, which a phone must not wrap.
  "<table width=604><td width=500>1.00 2.00 3.00 4.00 5.00 6.00 7.00 8.00 9.00<br>10.00<td>20.00<br>30.00</table>",
  // Word wraps each table in a box of its own. The amounts in the second must stay under the headings in the first.
  [
    "<td width=400>w1<td width=100>w2<td width=100>w3",
    "<td width=400>w4<td width=100>1234567890123.00<td width=100>2.00",
  ]
    .map((cells) => `<div align=center><table width=604>${cells}</table></div>`)
    .join(""),
  // On paper, a box within a line cannot break between its lines.
  `<div style=display:inline-block>${CLAUSES}</div><div>end</div>`,
  // A long statement gets dividers, which must take no cell.
  "<div data-group style='display:grid;grid-template-columns:repeat(3,1fr)'>" +
    Array.from({ length: 45 }, (_, index) => `<span>${"\u200b".repeat(900)}${index}.00</span>`).join("") +
    "</div>",
];

const PROSE = "<p>w1 has a sentence that is too long for one line of a phone, and must wrap there.</p>";

/** As mail programs write them, and the usual template of one column in nested tables. */
export const FULL_SIZE_LETTERS = [
  "<style>p.MsoNormal{margin:0cm;font:11.0pt Calibri}@page a{size:612pt 792pt}</style>" +
    `<div dir=ltr>${PROSE}<p class=MsoNormal style='margin-left:36.0pt;text-indent:-18.0pt'>1.&nbsp;w2</p>` +
    `<img src="${PICTURE}" width=624 height=20><img src="${PICTURE}">` +
    "<table width=604 border=1 style=width:453.1pt>" +
    ["<p>w5", "<p>850.00"].map((cell) => `<tr>${`<td width=201 style=width:151pt>${cell}`.repeat(3)}`).join("") +
    "</table>" +
    "<blockquote style='margin:0 0 0 .8ex;border-left:1px #ccc solid;padding-left:1ex'>w3</blockquote></div>",
  "<style>body{width:100%!important;height:100%;margin:0}.inner{width:570px;margin:0 auto}.unused{float:left}" +
    ".button{display:inline-block;padding:10px 18px}@media(max-width:600px){.inner{width:100%}}</style>" +
    "<table width=100% style=table-layout:fixed><td align=center><table class=inner width=570><td style=padding:35px>" +
    `${PROSE}<table width=100%><tr><td>w2 and some more words that squeeze the next cell<td align=right>- 1 100,00 €` +
    "<tr><td width=82%>w4<td width=18% style=word-break:break-word>1,380.00</table>" +
    "<p><a class=button href=https://a.example>w3</a></table>" +
    "<table width=600><td>&nbsp;<td width=580>" +
    `<div style='max-width:580px;width:100%;padding:9px'>${PROSE}</div></table></table>`,
];

const TERMS = "Our terms of business apply to this invoice and to all further deliveries that we make.";

/** The original clips some words of each. No word may lie on another, and the exhibit must not warn. */
export const CLIPPING_LETTERS = [
  ["max-height:0", "height:30px;min-height:0", "height:30px;min-height:30px", "max-height:2em;min-block-size:1em"]
    .map((size) => `<div style='${size};width:200px;overflow:hidden'>${TERMS}</div><p>Total 970.00</p>`)
    .join(""),
  "<div style='width:60px;min-width:0;margin-left:auto;white-space:nowrap;overflow:hidden'>w1 w2 w3 w4 w5</div>",
  "<style>td,.item{overflow:hidden;text-overflow:ellipsis;white-space:nowrap}</style>" +
    `<table style=table-layout:fixed;width:100%><td>${TERMS}<td>850.00<td>12.00</table>` +
    `<div style=display:flex;width:420px><span class=item style=flex:1;min-width:0>${TERMS}</span><b>860.00</b></div>`,
  // Spreadsheets cut their cells off without an ellipsis.
  "<style>td,.item{overflow:hidden}.item{white-space:nowrap}</style><table style=table-layout:fixed;width:400px>" +
    `<tr><td class=item>${TERMS}<td>850.00<tr><td nowrap>${TERMS}<td>851.00` +
    "<tr><td>w1xxxxxxxxxxxxxxxxxxxxxxxxxxxxx<td>852.00</table>" +
    `<p><span class=item style=display:inline-block;width:150px>${TERMS}</span> 860.00`,
  ["clip:rect(0,0,0,0)", "clip:rect(1px 1px 1px 1px)", "clip-path:inset(50%)"]
    .map((clip) => `<p><span style='position:absolute;width:1px;height:1px;${clip}'>Amount</span>1,325.46`)
    .join(""),
];

/** Each hides a word from a reader. */
export const HIDING_LETTERS = [
  "w1<p style='position:absolute;left:-5000px'>w2",
  "<p style='margin:0'>w1<p style='margin:-18px 0 0'>w2",
  "w1<p style='margin-left:9000px'>w2",
  // Only on a phone.
  "<table style=width:100%><td style=width:50%>" +
    "<div style=text-indent:-39pt;margin-left:9%;padding-left:9%>w1</div><td>w2</table>",
  // Only where the first line is full, which it is neither on the smallest phone nor on the largest.
  "<body style=margin:0>w1<div style=text-indent:-39pt;text-align:right;font-size:10px>w2" +
    [200, 195, 90].map((width) => `<span style=padding-left:${width}px>&nbsp;</span>`).join(" "),
];

const DOUBLING_VARIABLES = Array.from({ length: 30 }, (_, at) => `--v${at + 1}:var(--v${at}) var(--v${at});`);
/** Each change of direction costs time. */
const MIXED_TEXT = "a\u0628".repeat(130);

/** A browser, or the filter, would take minutes for each without a limit. */
export const SLOW_LETTERS = [
  "<div style='display:grid'>w1 ".repeat(40),
  "<div style='display:flex;flex-direction:column'>w1 <div style='display:flex'>w2 ".repeat(40),
  "<div style='columns:2'>w1 ".repeat(40),
  "<p>w1<div style='height:30000000px'></div>w2",
  Array.from({ length: 99 }, (_, index) => `<p style=margin:${"1".repeat(490)}${index}fr>w1`).join(""),
  `<style>${":is(".repeat(9)}b${" *) ".repeat(9)}{color:red}*:has(~*~* b){color:red}</style>` +
    `<b></b>${"<div>".repeat(200)}w1${"<i></i>".repeat(2000)}`,
  `<style>:root{--v0:"abcd";${DOUBLING_VARIABLES.join("")}}` +
    `i::before{content:var(--v16)}i::after{content:"${"a\u0628".repeat(150)}"}</style>w1${"<i></i>".repeat(2000)}`,
  `<style>b{counter-reset:a}i::before{content:counters(a,"${MIXED_TEXT}")}</style>${"<b>".repeat(200)}w1<i></i><i></i>`,
  `<style>i::before{content:"${MIXED_TEXT}"}</style>w1${"<i></i>".repeat(700)}`,
  `<style>i::before,i::after{content:"\u0628a\u0628"}</style>w1${"<i></i>".repeat(14_000)}`,
  `<style>b{content:"${MIXED_TEXT}"}i,i::before{content:inherit}</style><b>w1${"<i></i>".repeat(2000)}`,
];

const DROPPED_FLOAT =
  "w0<dd style='float:right'>w1xxxxxxxxxxxx<div>w2<p>w3</dd>" +
  "<h1><div><p style='position:absolute;margin:0'>w4</p>w5</div>";

export const HOSTILE_REGRESSIONS = [
  // Chromium: a picture at the top or bottom of a line, within a shifted element.
  `w1<br><sup><img src="${PICTURE}" width=300 style='vertical-align:top'></sup><br>w2`,
  `<b style='vertical-align:sub'><img src="${PICTURE}" width=300 style='vertical-align:bottom'><div>w1`,
  // The style elements stand in the shadow root too.
  "<style>*{display:block!important}p::after{content:''}</style><p>w1",
  // Conditions that tell the readers apart, and a box over the page.
  "<style>.a{display:none}@media print{.a{display:block}}@media(max-width:500px){.b{display:none}}</style>" +
    "<p class=a>w1<p class=b>w2<p style='margin-left:min(0px,(100% - 600px)*50);width:15em'>w3</p>" +
    "<div>w4<div style='position:fixed;inset:-999px;background:#fff;z-index:9'></div></div>",
  // After `#`, `url(` starts no address, so a browser sees a comment that ends within the string.
  '<style>.a{display:none}p{margin:#url(/*)}p{content:"*/)} @media print{.a{display:block}} p{a:"}</style>' +
    "<p>w1<p class=a>w2",
  // WebKit: a table in a flex row.
  "<center style='display:flex'><table></table>w1xxxxxxxxxxxx",
  "<center><button style='display:inline-flex'><table>w1xxxxxxxxxxxx<td>w2xxxxxxxxxxxx",
  "<center dir=rtl><sup style='display:table-row'><table align=right><caption>w1</caption>w2xxxxxxxxxxxxxxxxxxxxxxxx",
  // WebKit: a line that grows into a float below it.
  `${DROPPED_FLOAT}<sub><sub><sub>w6`,
  `${DROPPED_FLOAT}<span style='font-size:32px'></span>w6`,
  // WebKit: an inline element has a rectangle for the block that ends its floats, but does not paint it.
  `<h1 style='float:left'>${"\u200b".repeat(6000)}w1</h1><mark><img alt='w2 w3' src=cid:missing style='float:left'>`,
  // A closing quotation mark at the place of a positioned word.
  `<q><span style='position:absolute;width:1px;height:1px'>w11xxxxxx`,
  "<style>p::after{content:'__'}</style><p><span style=position:absolute>w1",
  // Firefox: a space that hangs past the end of a line.
  "<pre style='font-size:32px'><table cellpadding=0 cellspacing=0><td><td rowspan=2 bgcolor=#00f>w10xxx" +
    "<tr><td colspan=3><img alt='w11xxxxxxxxxxxx w12xxxxxx' dir=rtl>",
];
