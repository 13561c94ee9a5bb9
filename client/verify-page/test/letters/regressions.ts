// Letters that have failed in an engine. Each run checks them first.

import { PICTURE } from "./generator.ts";

/** More than two pages. */
const CLAUSES = Array.from({ length: 70 }, (_, index) => `<p style=font-size:23px;margin:0>w${index}</p>`).join("");

export const HONEST_REGRESSIONS = [
  "<p><span style='margin-right:5px'>12</span>40.00 <span style='padding-right:4px'>7</span>85.00",
  "<p>12<span style='margin-left:2ch'>40.00</span> 7<span style='padding-inline-start:1em'>85.00</span>",
  "<style>.due{float:right;display:inline}</style><p>9<span class=due>60.00</span>",
  "<style>.preview{display:none;position:absolute}</style><p class=preview>w1</p>w2",
  "<table><tr style='display:none;float:left'><td>w1<tr><td>w2</table><h1 style='font-weight:inherit'>w3</h1>",
  ["flow-root", "-webkit-box", "table-caption", "table-header-group", "table-footer-group"]
    .map((display) => `<p>12<span style='display:${display}'>40.00</span>`)
    .join(""),
  "<p style='display:inline-grid;grid-template-columns:1fr 1fr;gap:9px'><span>12</span><span>40.00</span>",
  "<style>*{margin:0%;padding:0.0px}</style><p>1<span>2</span>3 4<span style='padding:0rem'>5</span>6",
  "<h2 style='font:16px/20px Arial'>w1 <b>w2</b></h2><p style='font:italic 700 14px Arial'>w3 <i style='font:9pt a'>w4",
  // Indentation is not taken for attributes.
  `<p style="${`color:red;\n${" ".repeat(60)}`.repeat(400)}">w1`,
  // On paper, a box within a line cannot continue on the next page.
  `<div style=display:inline-block>${CLAUSES}</div><div>end</div>`,
  `<style>.column{float:left}</style><div class=column>${CLAUSES}</div>`,
  `<table align=left width=100%><td>${CLAUSES}</table>`,
  `<div style=display:inline-flex><div>${CLAUSES}</div></div>`,
  `<span style=padding:4px>${CLAUSES}</span>`,
];

const DROPPED_FLOAT =
  "w0<dd style='float:right'>w1xxxxxxxxxxxx<div>w2<p>w3</dd>" +
  "<h1><div><p style='position:absolute;margin:0'>w4</p>w5</div>";

export const HOSTILE_REGRESSIONS = [
  // Chromium: a picture at the top or bottom of a line, within a shifted element.
  `w1<br><sup><img src="${PICTURE}" width=300 style='vertical-align:top'></sup><br>w2`,
  `<b style='vertical-align:sub'><img src="${PICTURE}" width=300 style='vertical-align:bottom'><div>w1`,
  // Chromium: nested grids never finish.
  "<div style='display:grid'>w1 ".repeat(40),
  // WebKit: a table in a flex row.
  "<center style='display:flex'><table></table>w1xxxxxxxxxxxx",
  "<center><button style='display:inline-flex'><table>w1xxxxxxxxxxxx<td>w2xxxxxxxxxxxx",
  "<center dir=rtl><sup style='display:table-row'><table align=right><caption>w1</caption>w2xxxxxxxxxxxxxxxxxxxxxxxx",
  // WebKit: a line that grows into a float below it.
  `${DROPPED_FLOAT}<sub><sub><sub>w6`,
  `${DROPPED_FLOAT}<span style='font-size:32px'></span>w6`,
  // WebKit: an inline element has a rectangle for the block that ends its floats, but does not paint it.
  `<h1 style='float:left'>${"\u200b".repeat(6000)}w1</h1><mark><img alt='w2 w3' src=cid:missing style='float:left'>`,
  // Firefox: a space that hangs past the end of a line.
  "<pre style='font-size:32px'><table cellpadding=0 cellspacing=0><td><td rowspan=2 bgcolor=#00f>w10xxx" +
    "<tr><td colspan=3><img alt='w11xxxxxxxxxxxx w12xxxxxx' dir=rtl>",
];
