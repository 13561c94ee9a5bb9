//! Tests certificates with characters that the built-in font lacks.

use fairpost::Verdict;
use fairpost::delivery_certificate::{Certificate, FallbackFont};

use super::{PostedMail, assert_has, save_for_inspection};

/// A font with Arabic, arrows and mathematical signs, but no Chinese.
const DEJAVU: &str = "/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf";
const CODE_POINT_NOTE: &str = "printed as their Unicode code points";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler and the DejaVu fonts"]
async fn no_character_is_lost() {
    let posted = PostedMail::new().await;
    posted.write("mail.eml", include_str!("inputs/other-scripts.eml").replace("anna@", "sender@"));
    posted.fairpost("seal --to-address ben@example.net --opening opening --output sealed mail.eml").expect(0);
    posted.fairpost("withdraw sealed").expect(0);
    let proof = |flags: &str| {
        let _ = std::fs::remove_file(posted.folder.join("out.pdf"));
        posted.fairpost(&format!("proof --pdf --opening opening {flags} --output out.pdf sealed"))
    };
    for (flags, expected) in
        [("", ["[U+0625][U+0634]", "[U+2192]"]), (&format!("--font {DEJAVU}"), ["ش", "≥"])]
    {
        proof(flags).expect(0);
        save_for_inspection("scripts.pdf", &posted.read("out.pdf"));
        let text = posted.pdf_text(&posted.read("out.pdf"));
        assert_has(&text, &expected);
        assert_has(
            &text,
            &["[U+5951][U+7D04][U+66F8].pdf", "[U+8ACB][U+6C42][U+66F8].pdf", "[U+1F4E8]", CODE_POINT_NOTE],
        );
        assert!(!text.contains('\u{FFFD}'), "{text}");
    }
    assert_has(&proof("--font mail.eml").expect(1), &["not TrueType"]);

    let (proof, fonts) =
        (posted.proof(Verdict::Expired), [FallbackFont::read(&posted.read(DEJAVU)[..]).unwrap()]);
    let text = |subject: &str| {
        posted.pdf_text(
            &Certificate::new(&proof, &posted.world.trust)
                .fallback_fonts(&fonts)
                .subject(subject)
                .write()
                .unwrap(),
        )
    };
    assert!(!text("שלום (1) مَرْحَبًا → ≥").contains(CODE_POINT_NOTE));
    assert_eq!(text(&"書".repeat(250)).matches("[U+66F8]").count(), 250);
}
