use fairpost::{Span, Timestamp};

use super::*;

fn open(files: &[(&str, &[u8])]) -> Result<Catalog, String> {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    Catalog::open(Some(directory.path()), "de").map_err(|error| format!("{error:#}"))
}

#[test]
fn no_built_in_language_lacks_a_text() {
    let english = build_bundle("en", &[ENGLISH]).unwrap();
    for (code, source) in BUILT_IN_TEXTS {
        assert_eq!(
            message_ids(source).collect::<Vec<_>>(),
            message_ids(ENGLISH).collect::<Vec<_>>(),
            "{code}"
        );
        let own = build_bundle(code, &[source]).unwrap();
        for id in message_ids(source) {
            assert_eq!(variables(&own, id).unwrap(), variables(&english, id).unwrap(), "{code}: {id}");
        }
    }
}

/// Any string in the sources that begins like an id must be one.
#[test]
fn every_id_in_the_sources_has_a_text() {
    fn sources(path: &Path) -> String {
        match std::fs::read_dir(path) {
            _ if path.ends_with("tests") || path.ends_with("tests.rs") => String::new(),
            Ok(entries) => entries.map(|entry| sources(&entry.unwrap().path())).collect(),
            Err(_) if path.extension().is_some_and(|kind| kind == "rs") => {
                std::fs::read_to_string(path).unwrap()
            }
            Err(_) => String::new(),
        }
    }
    let known_ids: BTreeSet<&str> = message_ids(ENGLISH).collect();
    let groups: BTreeSet<&str> = known_ids.iter().filter_map(|id| Some(id.split_once('-')?.0)).collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let sources = [
        "common/i18n",
        "delivery/brand.rs",
        "delivery/mailing",
        "delivery/message",
        "delivery/queue",
        "frontends/pages",
        "frontends/pickup_pages",
        "frontends/portal",
        "../../mime/src/mail_viewer",
    ]
    .map(|name| sources(&root.join(name)))
    .concat();
    let is_id = |word: &&str| {
        word.split_once('-').is_some_and(|(group, _)| groups.contains(group))
            && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-')
    };
    let used: BTreeSet<&str> = sources.split('"').filter(is_id).collect();
    let unknown: Vec<_> = used.difference(&known_ids).collect();
    assert!(used.len() > 100 && unknown.is_empty(), "{unknown:?}");
}

#[test]
fn providers_override_texts_and_add_languages() {
    let utf16: Vec<u8> =
        "\u{feff}look-title = Post für Sie\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let dutch = b"\xef\xbb\xbflanguage-name = Nederlands\r\ninvitation-subject = Aangetekend\r\n  van { $sender }\r\n";
    let catalog = open(&[("DE.ftl", &utf16), ("nl.ftl", dutch), ("notes.txt", b"{")]).unwrap();
    let (german, dutch) = (catalog.get("unknown"), catalog.get("nl-BE"));
    assert_eq!([german.get("look-title"), german.get("label-from")], ["Post für Sie", "Von"]);
    assert_eq!(dutch.format("invitation-subject", &[("sender", "{ $x }")]), "Aangetekend van { $x }");
    assert_eq!(dutch.get("label-from"), "From");
    assert!(german.missing().is_empty() && dutch.missing().iter().any(|id| id == "label-from"));
}

#[test]
fn missing_texts_include_the_certificates() {
    let missing = |code: &str, own: &str| Language::new(code, "", own).unwrap().missing_ids;
    let certificate = delivery_certificate::Language::English.source();
    assert_eq!(missing("nl", ENGLISH), message_ids(certificate).collect::<Vec<_>>());
    assert!(missing("de-at", ENGLISH).is_empty());

    let complete = format!("{ENGLISH}\n{certificate}");
    assert!(missing("nl", &complete).is_empty());
    assert_eq!(missing("nl", &complete.replace("\ncertificate-from =", "\n#")), ["certificate-from"]);
}

#[test]
fn a_deleted_text_in_a_provider_file_is_only_reported() {
    let catalog = open(&[("de.ftl", b"portal-opening-unmailed = a\nlook-title = b")]).unwrap();
    assert_eq!(catalog.get("de").unknown(), ["portal-opening-unmailed"]);
    assert!(catalog.get("de").get("look-title") == "b" && catalog.get("en").unknown().is_empty());
}

#[test]
fn a_comment_in_a_provider_file_may_have_any_bytes() {
    let catalog = open(&[("de.ftl", b"# f\xfcr\nlook-title = #1")]).unwrap();
    assert_eq!(catalog.get("de").get("look-title"), "#1");
}

#[test]
fn mistakes_in_provider_files_are_named() {
    for (name, text, expected) in [
        ("de.ftl", &b"look-title = a\nlook-late = { $"[..], "de.ftl: line 2"),
        ("de.ftl", b"invitation-subject = { $from }", "$from; its variables are: $sender"),
        ("de.ftl", b"look-title = f\xfcr", "not UTF-8"),
        ("de.ftl", b"# f\xfcr\nlook-title = #1 f\xfcr", "de.ftl: line 2 is not UTF-8"),
        ("my texts.ftl", b"look-title = a", "not a language code"),
    ] {
        let error = open(&[(name, text)]).err().unwrap();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn browsers_languages_are_taken_by_weight() {
    let catalog = open(&[]).unwrap();
    let accepted = |header| catalog.accepted(header).map(LocalizedTexts::code);
    assert_eq!(accepted("nl-BE, nl;q=0.9, it;q=0.5, de-AT;q=0.7, *;q=0.1"), Some("de"));
    assert_eq!(accepted("fr, de"), Some("fr"));
    assert_eq!([accepted("de;q=0, nl"), accepted("")], [None, None]);
}

#[test]
fn dates_follow_language_and_time_zone() {
    let (catalog, at) = (open(&[]).unwrap(), Timestamp::from_seconds(1_798_121_100).unwrap());
    let (english, rome) = (catalog.get("en"), TimeZone::get("Europe/Rome").unwrap());
    assert_eq!(english.date(at), "24 December 2026, 14:05 UTC");
    assert_eq!(catalog.get("it").in_zone(&rome).date(at), "24 dicembre 2026, ore 15:05 (CET)");
    let last_day =
        |hours: u64| english.in_zone(&rome).last_whole_day(at, at.plus(Span::from_seconds(hours * 3600)));
    assert_eq!([1, 9].map(last_day), ["24 December 2026, 16:05 CET", "24 December 2026, 24:00 CET"]);
    let remaining = |seconds| english.remaining_time(at, at.plus(Span::from_seconds(seconds)));
    assert_eq!([259_200, 7_200, 60, 0].map(remaining), ["in 3 days", "in 2 hours", "in 1 minute", ""]);
}
