//! Tests certificates with characters that the built-in font lacks.

use fairpost::Verdict;
use fairpost::delivery_certificate::{Certificate, FallbackFont};

use super::{Case, assert_has, keep};

/// It has Arabic, arrows and mathematical signs, but no Chinese.
const DEJAVU: &str = "/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf";
const NOTE: &str = "printed as their Unicode code points";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Poppler and the DejaVu fonts"]
async fn no_character_is_lost() {
    let case = Case::new().await;
    case.write("mail.eml", include_str!("inputs/other-scripts.eml").replace("anna@", "sender@"));
    case.fairpost("seal --to-address ben@example.net --opening opening --output sealed mail.eml").expect(0);
    case.fairpost("withdraw sealed").expect(0);
    let proof = |flags: &str| {
        case.fairpost(&format!("proof --pdf --opening opening {flags} --output out.pdf sealed"))
    };
    for (flags, expected) in
        [("", ["[U+0625][U+0634]", "[U+2192]"]), (&format!("--font {DEJAVU}"), ["ش", "≥"])]
    {
        proof(flags).expect(0);
        keep("scripts.pdf", &case.read("out.pdf"));
        let words = case.words(&case.read("out.pdf"));
        assert_has(&words, &expected);
        assert_has(
            &words,
            &["[U+5951][U+7D04][U+66F8].pdf", "[U+8ACB][U+6C42][U+66F8].pdf", "[U+1F4E8]", NOTE],
        );
        assert!(!words.contains('\u{FFFD}'), "{words}");
    }
    assert_has(&proof("--font mail.eml").expect(1), &["not TrueType"]);

    let (proof, fonts) =
        (case.proof(Verdict::Expired), [FallbackFont::read(&case.read(DEJAVU)[..]).unwrap()]);
    let words = |subject: &str| {
        case.words(
            &Certificate::new(&proof, &case.world.trust)
                .fallback_fonts(&fonts)
                .subject(subject)
                .write()
                .unwrap(),
        )
    };
    assert!(!words("שלום (1) مَرْحَبًا → ≥").contains(NOTE));
    assert_eq!(words(&"書".repeat(250)).matches("[U+66F8]").count(), 250);
}
