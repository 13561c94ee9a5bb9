//! Tests of what the filter writes, removes, reports and refuses to parse.

use std::io::Write as _;

use super::rules::SHEET_STYLE;
use super::*;
use crate::mail_viewer::fuzzing::Untranslated;
use crate::mail_viewer::{MailStructure, TempFileRange};

/// The letter without the filter's own style sheet, and what it omits.
fn sanitize(html: &str) -> (String, Vec<OmittedContent>) {
    let mut resources = ImageAndLinkResolver::new(&[]);
    let letter = HtmlFilter::default().letter(html, &mut resources).unwrap_or_default();
    (letter.into_string().replace(&*SHEET_STYLE, ""), resources.omissions.into_iter().collect())
}

/// The content of the sheet's shadow root, without the ruler's copy and the text for older browsers.
fn sheet(letter: &str) -> &str {
    letter.rsplit_once("<template").unwrap().1.split_once("</template>").unwrap().0
}

fn is_flowing(html: &str) -> bool {
    sanitize(html).0.starts_with("<article class=\"letter flowing\"")
}

/// The verification page's tests check the same file, and can rewrite it.
#[test]
fn letters_match_the_shared_vectors() {
    #[derive(serde::Deserialize)]
    struct Vector {
        name: String,
        mail: String,
        letters: Vec<String>,
        links: Vec<String>,
    }
    let vectors: Vec<Vector> = serde_json::from_str(
        &std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/letter/vectors.json")).unwrap(),
    )
    .unwrap();
    assert!(!vectors.is_empty());
    for Vector { name, mail, letters, links } in vectors {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(mail.as_bytes()).unwrap();
        let mail = MailStructure::read(&TempFileRange::new(file).unwrap(), &Untranslated).unwrap().unwrap();
        let page = mail.page(&Untranslated);
        let body = page.body.unwrap_or_default().into_string().replace(&*SHEET_STYLE, "");
        assert_eq!((body, page.links), (letters.concat(), links), "{name}");
    }
}

#[test]
fn nothing_active_or_remote_is_left() {
    let hostile = [
        "<script>alert(1)</script>",
        "<img src=x onerror=alert(1)>",
        "<img src=https://spy.example/pixel.gif>",
        "<img srcset='https://spy.example/a 2x'>",
        "<svg onload=alert(1)><use href='data:image/svg+xml,x'/></svg>",
        "<form action=https://spy.example><input name=code><button>Code</button></form>",
        "<iframe src=https://spy.example></iframe>",
        "<object data=https://spy.example></object><embed src=https://spy.example>",
        "<link rel=stylesheet href=https://spy.example/a.css>",
        "<style>@import 'https://spy.example';</style>",
        "<meta http-equiv=refresh content='0;url=https://spy.example'>",
        "<base href=https://spy.example>",
        "<a href='javascript:alert(1)'>x</a>",
        "<a href='data:text/html,<script>alert(1)</script>'>x</a>",
        "<a href=' java\nscript:alert(1)'>x</a>",
        "<p style='background:url(https://spy.example)'>x</p>",
        "<p style='background-color:red;position:fixed;top:0;margin-left:-9999px'>x</p>",
        "<table background=https://spy.example><tr><td>x</table>",
        "<video src=https://spy.example poster=https://spy.example></video>",
        "<math><mtext><table><mglyph><style><img src=x onerror=alert(1)>",
        "<noscript><p title='</noscript><img src=x onerror=alert(1)>'>",
        "<img src='cid:unknown'>",
    ];
    let more_hostile = [
        "<html onclick=alert(1) manifest=//spy.example><body onload=alert(1) background=//spy.example>",
        "<style>p{background:u\\72l(//spy.example);list-style:URL('//spy.example')}</style>",
        "<style>p{--a:url(//spy.example);background:image-set('//spy.example' 1x)}</style>",
        "<style>@font-face{src:url(//spy.example)}@media all{@import url(//spy.example);}</style>",
        "<p style='width:expression(alert(1));-moz-binding:url(//spy.example)'>",
        "<style>p{content:url(//spy.example);border-image:-webkit-image-set('//spy.example' 1x)}</style>",
        "<style>p{--a:--b(url(//spy.example));list-style:src('//spy.example')}@layer{@import '//spy.example'}</style>",
        "<style>p{content:'a\\\n';background:url(//spy.example);quotes:'\n;top:url(//spy.example)'}</style>",
        "<style>p{width:calc(1px];top:url(//spy.example))}p:is(p{top:0}p){top:url(//spy.example)}</style>",
        "<base href='javascript:alert(1)//'><a href=#x>x</a>",
        "<input type=image src=//spy.example><a ping=//spy.example>x</a>",
    ];
    for html in hostile.into_iter().chain(more_hostile) {
        // Most of these leave no text, so a harmless paragraph shows that the filter does not drop everything.
        let (after_text, _) = sanitize(&format!("<p>The lease ends.</p>{html}"));
        assert!(after_text.contains("<p><x-t>The lease ends.</x-t></p>"), "{html}\n{after_text}");
        // In the body, `<noscript>` becomes an inert element, whose name is no trace of a script.
        for output in [sanitize(html).0, after_text].map(|output| output.replace("m-noscript", "")) {
            for trace in "script alert spy.example <form <input <svg url( fixed cid: @import".split(' ') {
                assert!(!output.contains(trace), "{html}\n{output}");
            }
        }
    }
}

#[test]
fn text_and_styles_never_become_markup() {
    for html in [
        r"<style>p::after{content:'\3c/style>\3cimg src=x>'}</style>",
        "<style>p{content:'<'}p[id='<']{top:0}p{content:'</styl''e><img src=x>'}</style>",
        r"<style>p{color:red</**//style><img}\3c\2fstyle\3e{color:red}</style>",
        "<style media='</style><img src=x>'>p{color:red}</style>",
        "<svg><style>p{content:'&lt;/style>&lt;img src=x>'}</style></svg>",
        "<body bgcolor='\"</style><img src=x>\"'>",
        "<xmp></pre><img src=x></xmp><textarea><img src=x></textarea>",
        "<p title='\"><img src=x>' data-a\"b=1 style='content:\"><img src=x>\"'>",
    ] {
        let (output, _) = sanitize(&format!("<p>text</p>{html}"));
        let dom = Dom::parse(&output.replace("template", "div"), &mut ParseBudget::default()).unwrap();
        assert!(dom.find_elements(0, "img").next().is_none(), "{html}\n{output}");
        assert_eq!(output.matches("</style").count(), output.matches("<style>").count(), "{html}");
    }
    assert!(!sanitize("<p style='background:url/**/(x)'>").0.contains("url("));
}

#[test]
fn links_show_where_they_lead() {
    for (html, target) in [
        ("<a href='https://bank.example@evil.example/?a=1&b=2'>x</a>", "evil.example"),
        ("<a href='https://bänk.example' title=bank.example>x</a>", "xn--bnk-qla.example"),
        ("<a href='mailto:ben@example.net'>x</a>", "ben@example.net"),
        ("<base href=https://a.example><a href=/b>x</a>", "a.example"),
    ] {
        let mut resources = ImageAndLinkResolver::new(&[]);
        let link = HtmlFilter::default().letter(html, &mut resources).unwrap().into_string();
        assert_eq!(resources.links, [target]);
        assert!(
            link.contains("target=\"_blank\" rel=\"noopener noreferrer\"") && !link.contains("title"),
            "{link}"
        );
    }
}

#[test]
fn omissions_that_may_change_the_meaning_are_reported() {
    for (html, expected) in [
        ("<img src=https://a.example/a.png>", Some(OmittedContent::RemotePictures)),
        ("<img src=cid:missing>", Some(OmittedContent::Pictures)),
        ("<svg><text>900</text></svg>", Some(OmittedContent::Pictures)),
        ("<math><mi>x", Some(OmittedContent::Styles)),
        ("<iframe src=https://a.example></iframe>", Some(OmittedContent::Embedded)),
        (
            "<style>v\\:*{behavior:url(#default#VML)}@page a{size:a4}@list l0:level1{mso-level-text:x}</style>",
            None,
        ),
        ("<p style='mso-line-height-rule:exactly;position:relative;top:2pt;cursor:pointer;;color'>", None),
    ] {
        assert_eq!(sanitize(html).1, Vec::from_iter(expected), "{html}");
    }
}

#[test]
fn pathological_html_falls_back_to_plain_text() {
    let unclosed: String = (0..400).map(|number| format!("<b lang={number}>")).collect();
    let attributes: String = (0..10_000).map(|number| format!("a{number}='' ")).collect();
    for html in [
        format!("<p>{unclosed}{}", "<p>x".repeat(4000)),
        format!("<p><b title={}>{}", "a".repeat(100_000), "<p>x".repeat(4000)),
        "<div>x".repeat(9_000),
        "<template>".repeat(9_000),
        "<i><p>x</i>".repeat(50_000),
        format!("<p {attributes}>"),
    ] {
        let (output, omissions) = sanitize(&format!("start {html}"));
        assert!(
            output.contains("<div class=\"plain\" dir=\"auto\">start") && output.len() <= html.len() + 500
        );
        assert_eq!(omissions, [OmittedContent::Styles]);
    }
}

#[test]
fn long_ms_word_comments_are_within_the_budget() {
    let comment = format!("<!--{}-->", "<w:LsdException Locked=\"false\" Name=\"heading 1\"/>\n".repeat(400));
    let (output, omissions) = sanitize(&format!("{comment}<s>800</s>").repeat(5));
    assert!(sheet(&output).matches(">800</x-t></s>").count() == 5 && omissions.is_empty());
}

#[test]
fn deeply_nested_css_is_dropped() {
    for css in ["@media all{".repeat(40_000), format!("p{{width:{}", "calc(".repeat(80_000))] {
        let (output, _) = sanitize(&format!("<style>{css}</style><p>text"));
        assert!(output.contains("<style></style><m-html") && output.contains("text"), "{output}");
    }
}

#[test]
fn styles_stop_at_their_limits() {
    let letter = |css: &str| sanitize(&format!("<style>{css}</style>{}", "<p>x".repeat(1998)));
    let (output, omissions) = letter(&"*{color:red}".repeat(999));
    assert_eq!((sheet(&output).matches("{color:").count(), omissions), (999, vec![]));
    let (output, omissions) = letter(&"*{color:red}".repeat(5000));
    assert_eq!((sheet(&output).matches("{color:").count(), omissions), (999, vec![OmittedContent::Styles]));

    // The parser repeats the element in each paragraph.
    let (output, omissions) =
        sanitize(&format!("<p><b style={}>{}", "background:red;".repeat(90), "<p>x".repeat(900)));
    let output = sheet(&output);
    assert!(
        output.len() as u64 <= RULES.limits.style_bytes + 100_000 && output.matches(">x<").count() == 900
    );
    assert_eq!(omissions, [OmittedContent::Styles]);
}

#[test]
fn styles_that_would_hang_a_browser_are_dropped_and_reported() {
    let doubling = |count: usize| {
        let variables = (0..count).map(|index| format!("--v{}:var(--v{index}) var(--v{index});", index + 1));
        format!("p{{{}}}", variables.collect::<String>())
    };
    let generating = |length: usize| format!("p::after{{content:'{}'}}", "a".repeat(length));
    for (cheap, costly, trace) in [
        ("p~p{top:0}".to_owned(), "p:has(~*~b){top:0}".to_owned(), "top:"),
        ("p:is(body *){top:0}".to_owned(), format!("p{{{}top:0", "*~*{".repeat(3)), "top:"),
        (generating(20), generating(40), "content:"),
        ("p,p,p::after{content:'−'}".to_owned(), "p,p,p::after{content:'بaب'}".to_owned(), "content:"),
        (doubling(2), doubling(3), "--m--v3:"),
    ] {
        let letter = |css: &str| sanitize(&format!("<style>{css}</style>{}", "<p>x".repeat(1000)));
        assert_eq!(letter(&cheap).1, [], "{cheap}");
        let (output, omissions) = letter(&costly);
        assert!(omissions == [OmittedContent::Styles] && !output.contains(trace), "{costly}");
    }
}

#[test]
fn a_long_statement_keeps_its_signs() {
    let css = r"i::before{content:'−'}i::after{content:' €'}p::after{content:'\2212'}";
    let (output, omissions) = sanitize(&format!("<style>{css}</style>{}", "<p><i>1</i>".repeat(7000)));
    assert_eq!((sheet(&output).matches("{content:").count(), omissions), (3, vec![]));
}

#[test]
fn media_queries_are_answered_for_one_light_screen() {
    for query in [
        "",
        "only screen and (min-width:680px)",
        "print, (max-width: 43em)",
        "not print",
        "(400px < width <= 680px)",
    ] {
        assert!(media::holds(query), "{query}");
    }
    for query in [
        "print",
        "(max-width:679px)",
        "(width>680px)",
        "(prefers-color-scheme:dark)",
        "(hover:hover)",
        "not all",
    ] {
        assert!(!media::holds(query), "{query}");
    }
}

#[test]
fn only_a_letter_without_columns_of_boxes_flows() {
    let row = "<tr><td>a<td>b<td>c";
    for (flowing, fixed) in [
        ("<p style=margin:1em>a", "<p style=margin:-1em>a"),
        ("<p style=width:50%>a", "<p style=width:calc(50%)>a"),
        ("<p><b style=display:inline-block>a</b>", "<p><b style=display:inline-block>a</b>b"),
        ("<style>i{float:left}</style><p><i>a</i><p>b", "<style>i{float:left}</style><p><b><i>a</i></b>b"),
        ("<style>.unused{display:flex}</style>a", "<style>.used{display:flex}</style><p class=used>a"),
        ("<table align=left><td>a</table>", "<table align=left><td>a</table>b"),
        (&format!("<table>{row}{row}</table>").repeat(2), &format!("<table>{row}</table>").repeat(2)),
    ] {
        assert!(is_flowing(flowing) && !is_flowing(fixed), "{flowing}");
    }
}
