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
        let body: String =
            body.split("@@").enumerate().map(|(word, text)| format!("{text}w{word}")).collect();
        format!("{start}<style>{}</style>{body}", sheets.join("\n"))
    });
    documents.collect()
}
