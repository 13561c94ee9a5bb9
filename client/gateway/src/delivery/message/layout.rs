//! Renders a mail's blocks as plain text and as HTML.
//!
//! Mail clients may drop style sheets, so all essential styles are inline. The sheet only adds the dark colours.

use maud::{DOCTYPE, Html, html};

use crate::common::i18n::LocalizedTexts;
use crate::delivery::brand::Brand;

pub(super) const LOGO_ID: &str = "logo@fairpost";
const DARK_MODE_CSS: &str = "@media(prefers-color-scheme:dark){body{background:#101317!important}\
                    .card{background:#1b2027!important;color:#e8ebef!important}.soft{color:#aab4c0!important}\
                    .box{background:#262d37!important}.link{color:#8ab8ff!important}.button{border-color:#e8ebef!important}}";
const SMALL_PRINT_STYLE: &str = "color:#4d5763;font-size:14px";
const BOX_STYLE: &str = "margin:0 0 20px;padding:12px 16px;border-radius:8px;background:#f2f4f7";

/// One piece of a mail's text.
pub(crate) enum TextBlock {
    Paragraph(String),
    /// Small print.
    Note(String),
    /// Labels and values.
    Facts(Vec<(String, String)>),
    /// A button, and below it `introduction` with the URL, so that the reader sees where it leads.
    Link {
        label: String,
        introduction: String,
        url: String,
    },
    /// A code or a command for the reader to type.
    Code {
        label: String,
        code: String,
    },
}

pub(super) fn text(brand: &Brand, texts: &LocalizedTexts, blocks: &[TextBlock]) -> String {
    let paragraph = |block: &TextBlock| match block {
        TextBlock::Paragraph(text) | TextBlock::Note(text) => text.clone(),
        TextBlock::Facts(facts) => {
            facts.iter().map(|(label, value)| format!("{label}: {value}")).collect::<Vec<_>>().join("\n")
        }
        TextBlock::Link { introduction, url, .. } => format!("{introduction}\n\n{url}"),
        TextBlock::Code { label, code } => format!("{label} {code}"),
    };
    let mut text: String = blocks.iter().map(|block| paragraph(block) + "\n\n").collect();
    text += &format!(
        "--\n{}\n{}: {}\n",
        provider_line(brand, texts),
        texts.get("label-help"),
        brand.support_contact
    );
    text.extend(brand.legal_links(texts).iter().map(|(label, url)| format!("{label}: {url}\n")));
    text
}

pub(super) fn html(brand: &Brand, texts: &LocalizedTexts, title: &str, blocks: &[TextBlock]) -> String {
    let organization = brand.displayed_organization();
    let card_style = format!(
        "max-width:560px;margin:0 \
         auto;padding:24px;background:#ffffff;color:#1c2128;border-radius:8px;border-top:6px solid {}",
        brand.css_color()
    );
    let page = html! {
        (DOCTYPE)
        html lang=(texts.code()) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) }
                style { (Html::from_already_escaped_const(DARK_MODE_CSS)) }
            }
            body style="margin:0;padding:16px 8px;background:#eef1f4;font:16px/1.5 system-ui,'Segoe UI',Arial,sans-serif;overflow-wrap:anywhere" {
                div.card role="main" style=(card_style) {
                    p style="margin:0 0 20px;font-weight:600" {
                        @if organization.logo.is_some() {
                            img src={ "cid:" (LOGO_ID) } alt="" height="40"
                                style="max-width:200px;object-fit:contain;margin-right:12px;padding:4px;border-radius:4px;background:#ffffff;vertical-align:middle";
                        }
                        span style="display:inline-block" { (organization.name) }
                    }
                    h1 style="margin:0 0 16px;font-size:22px;line-height:1.3" { (title) }
                    @for block in blocks { (block_html(brand, block)) }
                }
                p.soft role="contentinfo"
                    style={ "max-width:560px;margin:0 auto;padding:16px 24px;" (SMALL_PRINT_STYLE) } {
                    (provider_line(brand, texts)) br;
                    (texts.get("label-help")) ": "
                    @if let Some(url) = brand.help_url() {
                        (link(&brand.support_contact, &url))
                    } @else {
                        (brand.support_contact)
                    }
                    @for (label, url) in brand.legal_links(texts) { " · " (link(&label, url)) }
                }
            }
        }
    };
    page.into_string()
}

fn block_html(brand: &Brand, block: &TextBlock) -> Html {
    html! {
        @match block {
            TextBlock::Paragraph(text) => p style="margin:0 0 16px" { (text) },
            TextBlock::Note(text) => p.soft style={ "margin:0 0 12px;" (SMALL_PRINT_STYLE) } { (text) },
            TextBlock::Facts(facts) => div.box style=(BOX_STYLE) {
                @for (label, value) in facts {
                    p style="margin:6px 0" { span.soft style=(SMALL_PRINT_STYLE) { (label) } br; (value) }
                }
            },
            TextBlock::Link { label, introduction, url } => {
                @let color = brand.css_color();
                p style="margin:0 0 12px" {
                    a.button href=(url) style={
                        "display:inline-block;padding:12px 24px;border-radius:8px;font-weight:600;text-decoration:none;"
                        "border:1px solid " (color) ";background:" (color) ";color:" (brand.css_text_color())
                    } { (label) }
                }
                p.soft style={ "margin:0 0 20px;" (SMALL_PRINT_STYLE) } { (introduction) br; (link(url, url)) }
            },
            TextBlock::Code { label, code } => p.box style=(BOX_STYLE) {
                (label) br; b style="font:600 22px/1.6 ui-monospace,Consolas,monospace" { (code) }
            },
        }
    }
}

fn link(text: &str, url: &str) -> Html {
    html! { a.link href=(url) style="color:#0b57c2" { (text) } }
}

fn provider_line(brand: &Brand, texts: &LocalizedTexts) -> String {
    texts.format("label-provider", &[("provider", &brand.provider.name)])
}
