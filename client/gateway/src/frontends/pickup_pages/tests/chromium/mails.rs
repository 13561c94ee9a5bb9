//! Generates HTML mails that combine the ways in which senders format text.

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};

/// Style sheet and body of each sample. `@@` stands for a word that is different each time, `##` for content.
const CONTAINERS: [(&str, &str); 14] = [
    ("", "<div>##</div>"),
    ("", "<table><tr><td style='background:#1F3864'><span style='color:white'>@@</span><td>##</table>"),
    ("", "<table bgcolor=black><tr><td><font color=white>##</font></table>"),
    (".dark{background:#123;color:#eee}", "<div class=dark>##</div>"),
    ("#note>div{background-color:hsl(60 90% 80%);color:#300}", "<div id=note><div>##</div></div>"),
    (
        ":root{--Ink:#fff;--paper:navy}",
        "<blockquote style='color:var(--Ink);BACKGROUND:var(--paper)'>##</blockquote>",
    ),
    ("", "<div style='background:linear-gradient(#000,#222) #111;color:#fff'>##</div>"),
    ("", "<div dir=rtl>שלום @@ עולם.##</div>"),
    (".rtl{direction:rtl}", "<div class=rtl>ادفع @@ الآن!##</div>"),
    ("", "<div style='display:none'>##</div>"),
    ("", "<div style='max-height:0;overflow:hidden'>##</div>"),
    ("", "<center><del>##</del></center>"),
    ("", "<div style='display:flex;flex-direction:column-reverse'><div>@@</div><div>##</div></div>"),
    ("", "<form style='color:#fff;background:#400'>##</form>"),
];
const CONTENTS: [(&str, &str); 33] = [
    ("", "<p>@@ <s>@@</s> <strike>@@</strike> <b>@@</b> &lt;@@&gt;</p>"),
    ("<!-- .gone{text-decoration:line-through} -->", "<p><span class=gone>@@</span> @@</p>"),
    ("", "<p style='text-decoration-line:line-through'>@@ <i>@@</i></p>"),
    ("s.kept{text-decoration:none}", "<s class=kept>@@</s> "),
    ("p.a+p{text-decoration:line-through!important}", "<p class=a>@@<p style='text-decoration:none'>@@</p>"),
    ("[data-old]{text-decoration:line-through red}", "<x-price data-old>@@</x-price> "),
    ("", "<ol type=a><li>@@<li>@@<ol type=I start=4><li>@@</ol></ol>"),
    ("", "<ol><li value=7>@@<li>@@<li type=A>@@</ol>"),
    ("", "<ol reversed><li>@@<li>@@<li hidden>@@</ol>"),
    ("", "<ul type=square><li>@@</ul><ul style='list-style:upper-roman inside'><li>@@</ul>"),
    (
        "ol.greek>li{list-style-type:lower-greek}",
        "<ol class=greek><li>@@<li style='counter-set:list-item 9'>@@</ol>",
    ),
    (
        ".c{counter-reset:n 2;list-style:none}.c li::before{counter-increment:n;content:'§ ' counter(n) ' '}",
        "<ol class=c><li>@@<li>@@</ol>",
    ),
    (".m li::marker{content:'(' counter(list-item,lower-alpha) ') '}", "<ol class=m><li>@@<li>@@</ol>"),
    ("@counter-style art{system:extends decimal;prefix:'Art. '}", "<ol style='list-style:art'><li>@@</ol>"),
    ("", "<p style='margin-left:36pt;text-indent:-18pt'><![if !supportLists]>b)<![endif]> @@<o:p></o:p></p>"),
    (".pre{display:none}", "<span class=pre>@@</span><span hidden>@@</span>@@ "),
    ("", "<p style='visibility:hidden'>@@ <span style='visibility:visible'>@@</span></p>"),
    ("", "<span style='font-size:0'>@@</span><span style='opacity:0'>@@</span>@@ "),
    ("", "<p style='position:absolute;left:-9999px'>@@</p><p style='margin-left:-9999px'>@@</p>"),
    ("", "<span style='position:absolute;clip:rect(0,0,0,0);width:1px;height:1px;overflow:hidden'>@@</span>"),
    ("", "<span style='color:#fff;background:#fff'>@@</span> <span style='color:transparent'>@@</span> "),
    (
        ".narrow{display:none}@media(max-width:480px){.narrow{display:block}.wide{display:none}}",
        "<p class=narrow>@@</p><p class=wide>@@</p>",
    ),
    (
        "old-price{text-decoration:line-through}FORM p{color:#fff;background:#030}",
        "<old-price>@@</old-price> ",
    ),
    ("@layer base{.layered{color:#fff;background:#404}}", "<p class=layered>@@</p>"),
    (
        "",
        "<div style='position:relative;height:4em'><p style='position:absolute;top:2em;margin:0'>@@</p>@@</div>\
         <p style='transform:scale(0)'>@@</p>",
    ),
    ("html body .deep{color:#fff;background:#050}", "<p class=deep>@@</p>"),
    ("", "<div><p><font color=#c00><s>@@<p>@@</s></font><p>@@</div>"),
    ("", "<table>@@<tr><td>@@</td></tr></table><b>@@ <i>@@</b> @@</i> "),
    ("", "<!--[if mso]><p>@@</p><![endif]--><!--[if !mso]><!--><p>@@</p><!--<![endif]-->"),
    ("", "<pre>\n\n@@\n  @@</pre><template>@@</template>"),
    ("", "<details><summary>@@</summary>@@</details>"),
    (
        "a.button{color:#fff;background:#06c}",
        "<a class=button href=https://a.example>@@</a> <a href=https://a.example>@@</a> ",
    ),
    ("", "<bdo dir=rtl>@@ @@</bdo> <sup>@@</sup> <mark>@@</mark> "),
];
const DOCUMENTS: [(&str, &str); 6] = [
    ("", "<body>"),
    ("", "<!DOCTYPE html><html><body bgcolor='#102030' text=white link=yellow>"),
    ("", "<body bgcolor=000000 text=FFFF00 link=aqua>"),
    ("body{background:#222;color:#ddd}a{color:#9cf}", "<!DOCTYPE html><body>"),
    ("", "<!DOCTYPE html><html dir=rtl><body>"),
    ("body.x p{color:#004}", "<!DOCTYPE html><body class=x dir=rtl style='background:#ffe'>"),
];

/// Generates `count` documents, which together contain every sample.
pub(super) fn generate(count: usize) -> Vec<String> {
    let mut random = StdRng::seed_from_u64(1);
    let documents = (0..count).map(|number| {
        let (sheet, start) = DOCUMENTS[number % DOCUMENTS.len()];
        let (mut sheets, mut body) =
            (vec![sheet], format!("<p>@@</p>{}", CONTENTS[number % CONTENTS.len()].1));
        sheets.push(CONTENTS[number % CONTENTS.len()].0);
        for index in 0..4 {
            let (sheet, mut piece) =
                CONTENTS.choose(&mut random).map(|(sheet, html)| (*sheet, html.to_string())).unwrap();
            let outer = CONTAINERS[(number * 4 + index) % CONTAINERS.len()];
            let inner = random.gen_bool(0.5).then(|| *CONTAINERS.choose(&mut random).unwrap());
            for (sheet, container) in inner.into_iter().chain([outer]) {
                sheets.push(sheet);
                piece = container.replace("##", &piece);
            }
            sheets.push(sheet);
            body.push_str(&piece);
        }
        format!("{start}<style>{}</style>{}", sheets.join("\n"), with_words(&body))
    });
    documents.collect()
}

fn with_words(body: &str) -> String {
    body.split("@@").enumerate().map(|(word, text)| format!("{text}w{word}")).collect()
}

/// More content for letters. A browser does not show all of it, but a court is shown it.
const LETTER_CONTENTS: [(&str, &str); 11] = [
    ("", "@@ <q>@@ <q>@@</q></q> <img alt='@@ @@' src=cid:missing> "),
    (".a{display:none}.a{display:inline} p .b{display:none}", "<p><i class=a>@@</i> <i class=b>@@</i></p>"),
    (
        "@media print{p{display:none}}html{height:9px;overflow:hidden}",
        "<p>@@<span style=font-size:0>x</span></p>",
    ),
    (
        "",
        "<sub><sub><sub><sub><small><small><small><font size=1>@@</font></small></small></small></sub></sub></sub></sub> ",
    ),
    ("", "<svg><title>@@</title><text>@@</text></svg> <math><mi>@@</mi></math> <noembed>@@</noembed> "),
    ("", "<select><option>@@<option selected>@@</select> <input value=@@> <textarea>@@\n@@</textarea>"),
    ("", "@@ <!--[if mso]><table><tr><td><b>@@</table><![endif]--> <dialog>@@</dialog><iframe>@@</iframe> "),
    ("", "@@<br><br><br><br><br><br><p>&nbsp;</p><p>&nbsp;</p><hr>@@<div></div>@@ "),
    ("", "<div style='white-space:pre'>@@   @@\n\n@@\n</div>"),
    (".line{display:block}", "@@<span class=line>@@</span>@@ "),
    (
        "ol.roman{list-style:lower-roman}ol ol{list-style:lower-alpha}",
        "<ol class=roman start=8><li>@@<li><li>@@</ol>",
    ),
];
const LIST_ATTRIBUTES: [&str; 7] = [
    "",
    "type=A",
    "reversed",
    "start=26 style='list-style-type: lower-alpha'",
    "type=a style='LIST-STYLE:upper-roman inside!important'",
    "style='list-style-type:\"§1) \"'",
    "style=list-style:decimal-leading-zero",
];

/// Generates a letter with styles, quotations, lists and merged cells.
pub(super) fn generate_letter(seed: u64) -> String {
    let mut generator = LetterGenerator { random: StdRng::seed_from_u64(seed), sheets: Vec::new() };
    let (sheet, start) = DOCUMENTS.choose(&mut generator.random).unwrap();
    let mut body: String = (0..4).map(|_| generator.block(3)).collect();
    // The text of a PDF has a right-to-left line in its visual order.
    body.retain(|letter| !('\u{590}'..='\u{6ff}').contains(&letter));
    format!(
        "{start}<style>{sheet}{}</style>{}",
        generator.sheets.join("\n"),
        with_words(&format!("{body}<p>"))
    )
}

struct LetterGenerator {
    random: StdRng,
    sheets: Vec<&'static str>,
}

impl LetterGenerator {
    fn block(&mut self, depth: usize) -> String {
        match self.random.gen_range(if depth == 0 { 4..6 } else { 0..6 }) {
            0 => format!("<blockquote>{}{}</blockquote>", self.block(depth - 1), self.block(depth - 1)),
            1 => {
                let attributes = LIST_ATTRIBUTES.choose(&mut self.random).unwrap();
                format!("<ol {attributes}><li>@@ {}<li>@@</ol>", self.block(depth - 1))
            }
            2 => self.table(depth - 1),
            3 => self.sample(&CONTAINERS).replace("##", &self.block(depth - 1)),
            4 => self.sample(&CONTENTS),
            _ => self.sample(&LETTER_CONTENTS),
        }
    }

    fn sample(&mut self, samples: &[(&'static str, &str)]) -> String {
        let (sheet, html) = samples.choose(&mut self.random).unwrap();
        self.sheets.push(sheet);
        (*html).to_owned()
    }

    /// Its first row has a heading for each column.
    fn table(&mut self, depth: usize) -> String {
        const COLUMNS: usize = 3;
        let mut html = format!("<table><tr>{}", "<th>@@".repeat(COLUMNS));
        let mut first_free_rows = [0; COLUMNS];
        for row in 0..3 {
            html.push_str("<tr>");
            for column in 0..COLUMNS {
                let free_count =
                    first_free_rows[column..].iter().take_while(|free_row| **free_row <= row).count();
                if free_count == 0 {
                    continue;
                }
                let [width, height] = [free_count.min(2), 2].map(|max| self.random.gen_range(1..=max));
                first_free_rows[column..column + width].fill(row + height);
                let content = match self.random.gen_range(0..6) {
                    0 => String::new(),
                    1 => self.block(depth.min(1)),
                    2 => "@@<br>@@".to_owned(),
                    _ => "@@".to_owned(),
                };
                html.push_str(&format!("<td colspan={width} rowspan={height}>{content}</td>"));
            }
        }
        html + "</table>"
    }
}
