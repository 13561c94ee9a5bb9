// Generates honest letters from a seed, in the ways in which people set a statement in HTML. It knows nothing of the
// filter's table. `@@` is a new word, `##` other content, and `%%` a new amount. Figures are compared with the other
// cells of their `data-group`.

import { Random, withWords } from "./generator.ts";

/** What designers add without meaning to move a word. */
const DECORATIONS =
  `letter-spacing:.2px; opacity:.9; box-shadow:0 1px 3px #0003; border-radius:6px; outline:1px solid #ddd;
  text-shadow:0 1px #fff; transition:all .2s; cursor:default; hyphens:manual; transform:translateZ(0); z-index:2;
  -webkit-font-smoothing:antialiased; mso-line-height-rule:exactly; background:linear-gradient(#fff,#eee);
  background:#123;color:#eee; color:oklch(.4 .1 250); font-variant-numeric:tabular-nums; isolation:isolate;
  break-inside:avoid; user-select:text; position:relative; overflow:hidden; line-height:1.5; font-size:.9rem;
  font:14px/20px Arial; border-bottom:1px solid #999; margin-block:.5em; text-rendering:optimizeLegibility`.split(
    /;\s+/,
  );

class Writer {
  readonly random: Random;
  css = ":root{--unit:4px}";
  private count = 0;

  constructor(seed: string) {
    this.random = new Random(seed);
  }

  name(prefix: string): string {
    return `${prefix}${this.count++}`;
  }

  /** A length in one of the ways of writing it. */
  length(pixels: number): string {
    const { random } = this;
    const plain = [`${pixels}px`, `${pixels * 0.75}pt`, `${pixels / 16}rem`, `${(pixels / 3.78).toFixed(2)}mm`];
    const computed = [`calc(${pixels - 2}px + 2px)`, `calc(var(--unit)*${pixels / 4})`, `max(1px,${pixels}px)`];
    return random.pick([...plain, ...plain, ...computed, `${(pixels / 6.8).toFixed(3)}vw`]);
  }

  /** Adds a rule in one of the places where it can stand. */
  rule(selector: string, declarations: string): void {
    const rule = `${selector}{${declarations}}`;
    const conditions = [
      "@media screen",
      "@media (min-width:480px)",
      "@media (width>=30em)",
      "@supports (display:grid)",
    ];
    const wrapped = [...conditions, "@layer base", "body"].map((prelude) => `${prelude}{${rule}}`);
    this.css += this.random.pick([rule, rule, `html ${rule}`, this.random.pick(wrapped)]);
  }

  /** The attribute that gives an element these styles. */
  styled(declarations: string): string {
    const [name, way] = [this.name("s"), this.random.below(3)];
    if (way === 0) return `style="${declarations}"`;
    this.rule(way === 1 ? `.${name}` : `[data-kind=${name}]`, declarations);
    return way === 1 ? `class=${name}` : `data-kind=${name}`;
  }

  /** Headings, and rows of amounts with gaps. */
  statement(): string {
    const { random } = this;
    const count = 2 + random.below(3);
    const cell = (row: number, column: number): string =>
      row === 0 || column === 0 ? "@@" : random.pick(["%%", "%%", "%%", ""]);
    const rows = [0, 1, 2].map((row) => Array.from({ length: count }, (_, column) => cell(row, column)));
    const width = this.length(136);
    const inRows = (rowStyle: string, cellStyle: (column: number) => string, tag = "div"): string => {
      const [row, cells] = [this.styled(rowStyle), rows[0]?.map((_, column) => this.styled(cellStyle(column))) ?? []];
      const line = (texts: string[]): string =>
        texts.map((text, column) => `<${tag} ${cells[column] ?? ""}>${text || "&nbsp;"}</${tag}>`).join("");
      return rows.map((texts) => `<div ${row}>${line(texts)}</div>`).join("");
    };
    const tableRows = (start: string): string[] => rows.map((texts) => `<tr>${start}${texts.join(start)}`);
    const grid = (): string => {
      const tracks = random.pick([`repeat(${count},1fr)`, `${width} `.repeat(count), `repeat(${count},auto)`]);
      const style = this.styled(`display:grid;grid-template-columns:${tracks};column-gap:${this.length(8)}`);
      const spans = `<span>${rows.flat().join("</span><span>")}</span>`;
      return `<div ${style}>${random.below(2) ? inRows("display:contents", () => "") : spans}</div>`;
    };
    const percent = `${Math.floor(100 / count)}%`;
    const ways = [
      () => `<table cellpadding=5 border=${random.below(2)}>${tableRows("<td align=right>").join("")}</table>`,
      () =>
        `<table ${this.styled("width:100%;border-collapse:collapse")}>` +
        `${tableRows("<td style=padding:4px>").join("")}</table>`,
      () =>
        tableRows(`<td width=${percent}>`)
          .map((row) => `<table width=100%>${row}</table>`)
          .join(""),
      () =>
        inRows(`display:flex;gap:${this.length(8)}`, () =>
          random.pick([`flex:0 0 ${width}`, `inline-size:${width};flex:none`]),
        ),
      () => inRows("display:flex", () => "flex:1 1 0;text-align:end"),
      () => inRows("overflow:hidden", () => `float:left;width:${percent}`),
      () => inRows("white-space:nowrap", () => `display:inline-block;width:${width};vertical-align:top`, "span"),
      () => inRows("margin:0", () => `display:inline-block;min-width:${width}`, "span"),
      () =>
        "<div style=display:table>" +
        inRows("display:table-row", () => `display:table-cell;padding-inline:${this.length(8)}`) +
        "</div>",
      () =>
        inRows(
          "position:relative;height:24px",
          (column) => `position:absolute;top:0;left:${this.length(140 * column)};width:${width}`,
        ),
      grid,
      grid,
    ];
    return `<div data-group>${random.pick(ways)()}</div>`;
  }

  /** Neighbours that only a style keeps apart, and generated text. */
  line(): string {
    const gap = this.random.pick(["margin-right", "padding-right", "margin-inline-end", "padding-inline-end"]);
    const generated = (declarations: string): string => {
      const name = this.name("s");
      this.rule(`.${name}::before`, declarations);
      return `class=${name}`;
    };
    return this.random.pick([
      () => `<p><span ${this.styled(`${gap}:${this.length(12)}`)}>@@ 6</span>%%</p>`,
      () => `<div data-group ${this.styled("display:flex;justify-content:space-between")}><b>@@ 2</b><b>%%</b></div>`,
      () => `<p style=overflow:hidden>@@ 4<span ${this.styled("float:right")}>%%</span></p>`,
      () =>
        `<p>@@ <span ${generated('content:"−"')}>%%</span> ` +
        `$18<span ${this.styled("font-size:.7em;position:relative;top:-.4em")}>75</span></p>`,
      () => `<p data-label=${this.name("g")} ${generated('content:attr(data-label) " "')}>@@</p>`,
      () => `<ol style=list-style:none><li ${generated('counter-increment:c 7000;content:"g" counter(c) " "')}>@@</ol>`,
      () => `<div ${this.styled("display:none")}>@@</div><p hidden>@@</p><p>@@</p>`,
    ])();
  }
}

const CONTAINERS = [
  "<div style='max-width:640px;margin:0 auto;padding:8px'>##</div>",
  "<table width=620 align=center cellpadding=6><tr><td>##<tr><td bgcolor=#eeeeee>##</table>",
  "<table width=100% cellspacing=0 cellpadding=0><tr><td>&nbsp;<td valign=top style='width:620px'>##<td>&nbsp;</table>",
  "<blockquote style='margin:0 0 0 .8ex;border-left:1px #ccc solid;padding-left:1ex'>##</blockquote>",
  "<section>####</section>",
  "<center><font face=Arial size=2 color=#333333>##</font></center>",
  "<div dir=rtl>##</div>",
];
const CONTENTS = [
  "<p>@@ @@, <b>@@</b> <i>@@ @@</i> <span style='font-weight:700'>@@</span> @@<u>s</u> @@.</p>",
  "<p>@@ <span style=text-decoration:line-through>%%</span> %% <s>@@</s> <em>@@</em> <cite>@@</cite></p>",
  "<table data-group cellpadding=4><tr><td rowspan=2>@@<td>%%<td>%%<tr><td colspan=2>@@</table>",
  `<table data-group cellpadding=3><tr>${"<th>@@".repeat(9)}<tr>${"<td nowrap>%% €".repeat(9)}</table>`,
  `<table data-group width=100%><tr><td>@@ @@<td nowrap>-${"&nbsp;".repeat(12)} %% €` +
    "<tr><td>@@<td nowrap>- 1 %% €</table>",
  "<p><!--[if mso]><b>@@</b><![endif]--><!--[if !mso]><!--><a href=https://a.example " +
    "style='display:inline-block;padding:10px 20px;background:#064;color:#fff'>@@ @@</a><!--<![endif]--></p>",
  "<p class=MsoNormal>@@ <!--[if supportFields]>MERGEFIELD<![endif]-->%%<o:p></o:p></p>",
  "<h1>@@</h1><ul><li>@@<li>@@ <strong>@@</strong></ul><hr>",
  "<pre>@@   @@\n@@</pre>",
  "<p>12<img src=https://a.example/spacer.gif width=20 height=1>%% @@</p>",
  "<dl><dt>@@<dd>@@ 19 %</dl>",
];

export function honestLetter(seed: string): string {
  const writer = new Writer(seed);
  const { random } = writer;
  const content = (): string =>
    random.pick([() => writer.statement(), () => writer.line(), () => random.pick(CONTENTS)])();
  const block = (): string =>
    random.pick([
      content,
      () => random.pick(CONTAINERS).replaceAll("##", content),
      () => {
        // A box that clips would cut a wide table off in the original too.
        const inner = content();
        const decorations = DECORATIONS.filter((one) => !one.startsWith("overflow") || !inner.includes("<th>"));
        return `<div ${writer.styled(random.repeat(1, 4, () => `${random.pick(decorations)};`))}>${inner}</div>`;
      },
    ])();
  let amount = 100;
  const body = random.repeat(1, 6, block).replaceAll("%%", () => `${amount++}.${10 + random.below(90)}`);
  return `<style>${writer.css}</style>${withWords(body, random, 6)}`;
}
