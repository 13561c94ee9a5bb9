//! Tables and their files, without a gateway. `portal::tests::mailing` has the pages and the sending.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use fairpost_hostile::{Target, run};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use unicode_normalization::UnicodeNormalization as _;

use super::number_format::{show_number, show_text};
use super::plan::{Plan, RowError};
use super::table::TooLarge;
use crate::model::mailing::StoredFile;
use crate::storage::store::portal_drafts::Fields;

fn file(id: &str, name: &str) -> StoredFile {
    StoredFile { id: id.to_owned(), name: name.to_owned(), size: 1 }
}

fn plan(table: &str, files: &[StoredFile]) -> Result<Plan, TooLarge> {
    Plan::new(&Fields([("table".to_owned(), table.to_owned())].into()), files, &HashMap::new(), &[], 100)
}

fn row_errors(table: &str, names: &[&str]) -> Vec<(u32, RowError)> {
    let files: Vec<_> = names.iter().map(|name| file(name, name)).collect();
    let row_errors = plan(table, &files).unwrap().row_errors.into_iter();
    row_errors
        .flat_map(|(row, row_errors)| row_errors.into_iter().map(move |row_error| (row, row_error)))
        .collect()
}

#[test]
fn similar_file_names_do_not_match() {
    for (cell, name) in [
        ("1.pdf", "11.pdf"),
        ("12", "12.pdf"),
        ("2025/12.pdf", "12.pdf"),
        ("Muller.pdf", "Müller.pdf"),
        ("Mueller.pdf", "Müller.pdf"),
        ("Weiss.pdf", "Weiß.pdf"),
        ("1-2.pdf", "12.pdf"),
        ("1².pdf", "12.pdf"),
    ] {
        let table = format!("a@example.net\ta.pdf\nb@example.net\t{cell}");
        assert_eq!(row_errors(&table, &["a.pdf", name]), [(2, RowError::MissingFile(cell.to_owned()))]);
    }
}

#[test]
fn no_recipient_disappears_among_headings_or_quotes() {
    let bad_address = |cell: &str| RowError::BadAddress(cell.to_owned());
    for (table, row_error) in [
        ("Ida\t\ti.pdf\nBen\tb@example.net\tb.pdf", (1, RowError::NoAddress)),
        ("Name;E-Mail\nIda;\nBen;b@example.net", (2, RowError::NoAddress)),
        ("Tenant;Tenant e-mail;Flat\nIda;;1\nBen;b@example.net;2", (2, RowError::NoAddress)),
        ("Tenants\nTenant;Contact\nIda\nBen;b@example.net", (3, RowError::NoAddress)),
        ("Tenant;Tenant e-mail;By\nIda;;e-mail\nBen;b@example.net;post", (2, RowError::NoAddress)),
        (
            "Tenant;Contact;Flat\nIda;none;1;gone\nBen;b@example.net;2",
            (2, RowError::BadAddress("none".to_owned())),
        ),
        ("Tenants;March\n1;Ida;i.pdf;\n2;Ben;b.pdf;b@example.net", (2, RowError::NoAddress)),
        ("ben.example.net;Ben Meier;Flat 1\ni@example.net;Ida;Flat 2", (1, bad_address("ben.example.net"))),
        ("ben.example.net;Ben;Tenant\ni@example.net;Ida;Owner", (1, bad_address("ben.example.net"))),
        ("by post;Ben;Tenant\ni@example.net;Ida;Tenant", (1, bad_address("by post"))),
        ("Ben <ben.example.net>;Tenant\ni@example.net;Owner", (1, bad_address("Ben <ben.example.net>"))),
        ("Ben;ben at example\nIda;i@example.net", (1, bad_address("ben at example"))),
        ("ben.example.net\ni@example.net", (1, bad_address("ben.example.net"))),
        ("ben.example.net\ni@example.net;Ida;Flat 2", (1, bad_address("ben.example.net"))),
        ("Ida;1;\nBen;2;b@example.net", (1, RowError::NoAddress)),
        ("Ben;b@example.net\nName;E-Mail\nIda;i@example.net", (2, RowError::BadAddress("E-Mail".to_owned()))),
        ("b@example.net\t\"top floor\ni@example.net\tcellar\n", (1, RowError::StrayQuote)),
        ("\"Ben\tb@example.net\nIda\ti@example.net\n", (1, RowError::StrayQuote)),
        ("E-mail;Note\nb@example.net;\"top floor\ni@example.net;cellar\n", (2, RowError::StrayQuote)),
        ("E-mail;Note\nb@example.net;\"top\ni@example.net;\"cellar\"\n", (2, RowError::StrayQuote)),
        ("E-mail;Note;Flat\nb@example.net;\";1\ni@example.net;\";2\n", (2, RowError::StrayQuote)),
        ("E-mail;Note;Flat\nb@example.net;\"top;1\ni@example.net;low;2\"\n", (2, RowError::StrayQuote)),
        ("b@example.net\nB@example.net", (2, RowError::DuplicateOfRow(1))),
    ] {
        let files: Vec<_> = ["i.pdf", "b.pdf"].into_iter().filter(|name| table.contains(name)).collect();
        assert_eq!(row_errors(table, &files), [row_error], "{table}");
    }
}

#[test]
fn a_quoted_cell_may_have_another_address() {
    for headings in ["E-mail,Name,Note,Flat\n", ""] {
        let table = format!(
            "{headings}b@example.net,Ben,\"Ask the \"\"caretaker\"\":\nc@example.net, mornings\",\ni@example.net,Ida,,2"
        );
        let rows = plan(&table, &[]).unwrap().table.rows;
        assert!(rows.len() == 2 && !rows.iter().any(|row| row.has_stray_quote), "{rows:?}");
    }
}

#[test]
fn split_names_and_second_files_are_recognized() {
    let table = "Exported by;office@example.org\nName;Vorname;E-Mail;Brief;Beilage\n\
                 Berg;Ida;i@example.net;a.pdf;b.xlsx\nName;Vorname;E-Mail;Brief;Beilage\nRoth;;r@example.net;c.pdf";
    let files = ["a.pdf", "b.xlsx", "c.pdf"].map(|name| file(name, name));
    let plan = plan(table, &files).unwrap();
    let rows: Vec<_> = plan.rows.iter().map(|row| (&*row.content.name, &*row.content.files)).collect();
    assert_eq!(rows, [("Ida Berg", &files[..2]), ("Roth", &files[2..])]);
    assert_eq!((plan.row_errors.len(), plan.table.skipped_lines.len()), (0, 3));
}

#[test]
fn headings_match_by_whole_words() {
    for table in [
        "Name;Anschrift;E-Mail;Referenz\nIda;Weg 1;i@example.net;7/1",
        "Property name;Name;Preferred contact;E-mail;Reference\nSeaview;Ida;email;i@example.net;7/1",
        "Refund;Tenant name;Our ref.;Mail;Reference\n12;Ida;9;i@example.net;7/1",
    ] {
        let content = plan(table, &[]).unwrap().rows.remove(0).content;
        assert_eq!([content.name, content.reference], ["Ida", "7/1"], "{table}");
    }
}

#[test]
fn an_unknown_heading_gets_no_role() {
    for (headings, name) in [
        ("Property name;Tenant;Refund", "Ida"),
        ("Property name;Name of the tenant;Tenant no.", "Ida"),
        ("Property name;Occupier;Refund", ""),
        ("Customer;Tenant;Refund", ""),
    ] {
        let table = format!("E-mail;{headings}\ni@example.net;Seaview;Ida;12");
        let content = plan(&table, &[]).unwrap().rows.remove(0).content;
        assert_eq!([content.name, content.reference], [name, ""], "{table}");
    }
}

#[test]
fn file_columns_are_recognized_before_their_files_are_added() {
    for (table, missing) in [
        ("E-mail;Letter\na@example.net;notice-1.docx", &["notice-1.docx"][..]),
        ("E-mail;File\na@example.net;notice-1", &["notice-1"]),
        ("a@example.net;1.DOCX;2.odt;3.jpg", &["1.DOCX", "2.odt"]),
        ("E-mail;File no.;Site\na@example.net;2026/1;example.org", &[]),
    ] {
        let expected = missing.iter().map(|name| RowError::MissingFile((*name).to_owned()));
        assert!(row_errors(table, &[]).into_iter().map(|(_, error)| error).eq(expected), "{table}");
    }
    let plan =
        plan("a@example.net;1.doc;2.doc;3.doc", &["1.doc", "2.doc"].map(|name| file(name, name))).unwrap();
    assert_eq!((&*plan.rows[0].content.reference, plan.unused_file_columns), ("", vec![3]));
}

#[test]
fn no_guess_decides_between_two_addresses() {
    let file = [file("1", "b@example.net.pdf")];
    for (table, is_ambiguous) in [
        ("Owner;Tenant\no@example.net;a@example.net", true),
        ("a@example.net;\nb@example.net;\nc@example.net;o@example.net", true),
        ("Owner\tE-mail\no@example.net\t", true),
        ("Owner\tTenant\no@example.net\ta@example.net; b@example.net\np@example.net\tnone", true),
        ("E-mail;Parking\na@example.net;2 @ 80", false),
        ("Address;E-mail;By e-mail\nYard 1;a@example.net;yes", false),
        ("b@example.net;b@example.net.pdf", false),
    ] {
        let plan = plan(table, &file).unwrap();
        assert_eq!([!plan.ambiguous_roles.is_empty(), plan.rows.is_empty()], [is_ambiguous; 2], "{table}");
    }
}

#[test]
fn a_reference_is_not_taken_for_a_phone_number() {
    let plan = plan("E-mail;Reference\na@example.net;0041795551020", &[]).unwrap();
    assert_eq!(plan.rows[0].content.reference, "0041795551020");
}

#[test]
fn no_guess_decides_between_two_numbers() {
    for (headings, number, is_ambiguous) in [
        ("Caretaker;Tenant phone", "079 555 10 20", true),
        ("Mobile caretaker;Tenant phone", "41795551020", true),
        ("Caretaker;Mobile", "", true),
        ("Mobile;Phone", "044 555 10 20", false),
        ("Mobile;Account", "41795551020", false),
    ] {
        let table = format!("E-mail;{headings}\na@example.net;+41790000000;{number}");
        let fields = [("table", &*table), ("factor", "sms")].map(|(name, value)| (name.into(), value.into()));
        let plan = Plan::new(&Fields(fields.into()), &[], &HashMap::new(), &[], 100).unwrap();
        assert_eq!([!plan.ambiguous_roles.is_empty(), plan.rows.is_empty()], [is_ambiguous; 2], "{table}");
    }
}

#[test]
fn tables_end_at_their_limits() {
    let rows =
        |count| (0..count).fold("E-mail\n".to_owned(), |all, row| all + &format!("t{row}@example.net\n\n"));
    assert_eq!(plan(&rows(1000), &[]).unwrap().rows.len(), 1000);
    assert!(plan(&rows(1001), &[]).is_err());
    let wide = |count| format!("a@example.net{}{}", "\tx".repeat(count), "\t".repeat(500));
    assert!(plan(&wide(99), &[]).is_ok() && plan(&wide(100), &[]).is_err());
}

#[test]
fn zeros_below_the_last_address_are_empty_lines() {
    let list = "E-mail;Name;Year\na@example.net;Ida;12\n;;0\nb@example.net;Ben;0\n";
    for zero in ["0", "0,00 €", "CHF 0.00", "-"] {
        let table = format!("{list}{};Urs;0\n", format!(";;{zero}\n").repeat(1500));
        assert_eq!(
            row_errors(&table, &[]),
            [(3, RowError::NoAddress), (1505, RowError::NoAddress)],
            "{zero}"
        );
    }
}

#[test]
fn number_formats_are_applied_or_refused() {
    for (code, number, expected) in [
        ("General", -12, Some("-12")),
        ("@", 12, Some("12")),
        ("00000", 1067, Some("01067")),
        ("00", 1067, Some("1067")),
        ("\"INV-2027-\"0000", 7, Some("INV-2027-0007")),
        ("\"No; \"General", 7, Some("No; 7")),
        ("\\+00\\ 00\\ 000", 4_179_555, Some("+41 79 555")),
        ("##-00", 5, Some("-05")),
        ("0;[Red](0);", -5, Some("(5)")),
        ("0;-0;;@", 0, Some("")),
        (";;;", 5, Some("")),
        ("#,##0", 1067, None),
        ("0.00", 5, None),
        ("0%", 5, None),
        ("0000/000", 5, None),
        ("[$€-407]0", 5, None),
        ("[<100]000;0", 500, None),
    ] {
        assert_eq!(show_number(code, number).as_deref(), expected, "{code}");
    }
    for (code, expected) in
        [("0.00", Some("B2")), ("\"Flat \"@", Some("Flat B2")), (";;;", Some("")), ("@@", None)]
    {
        assert_eq!(show_text(code, "B2").as_deref(), expected, "{code}");
    }
}

#[test]
fn a_file_with_another_rows_name_is_found() {
    let names = ["Ben Meier", "Berg, Ben", "Ida May", "Zoë Müller"];
    for (files, expected) in [
        (["Meier", "Berg", "May", "Mueller"], &[][..]),
        (["May 1", "May 2", "May 3", "May 4"], &[]),
        (["1", "2", "3", "4"], &[]),
        (["Ben Berg", "Ben Meier", "Ida May", "Zoë"], &[1, 2]),
        (["Mueller2026", "Berg2026", "May2026", "Meier2026"], &[1, 4]),
    ] {
        let files = files.map(|name| file(name, &format!("Statement {name}.pdf")));
        let rows = names.iter().zip(&files).zip(1..);
        let table: String =
            rows.map(|((name, file), row)| format!("t{row}@example.net\t{name}\t{}\n", file.name)).collect();
        assert_eq!(super::swapped_files::find_rows(&plan(&table, &files).unwrap().rows), expected, "{table}");
    }
}

fn respell(random: &mut StdRng, name: &str) -> String {
    let name = if random.random_bool(0.5) { name.to_uppercase() } else { name.to_owned() };
    if random.random_bool(0.5) { name.nfd().collect() } else { name }
}

/// Writes rows as some spreadsheet would. Also returns their numbers there.
fn export(random: &mut StdRng, rows: &[[String; 4]]) -> (String, Vec<u32>) {
    let separator = *["\t", ";", ","].choose(random).unwrap();
    let mut order = [0, 1, 2, 3];
    order.shuffle(random);
    let quotes_all = random.random_bool(0.3);
    let quote = |cell: &str| match quotes_all || cell.contains(separator) || cell.contains(['"', '\n']) {
        true => format!("\"{}\"", cell.replace('"', "\"\"")),
        false => cell.to_owned(),
    };
    let line = |cells: [&str; 4]| order.map(|column| quote(cells[column])).join(separator);
    let headings = [
        ["E-mail", "Name", "Reference", "File"],
        ["E-Mail-Adresse", "Mieter", "Unser Zeichen", "Dateiname"],
        ["Contact", "Nom", "Réf.", "Nom du fichier"],
    ];
    let mut lines =
        Vec::from_iter(random.random_bool(0.5).then(|| "Tenants, March; by office@example.org".to_owned()));
    lines.extend(random.random_bool(0.3).then(String::new));
    lines.extend(headings.get(random.random_range(0..4)).copied().map(line));
    let mut numbers = Vec::new();
    for row in rows {
        while random.random_bool(0.2) {
            lines.push(separator.repeat(random.random_range(0..4)));
        }
        lines.push(line(row.each_ref().map(String::as_str)));
        numbers.push(lines.len().try_into().unwrap());
    }
    let text = lines.join(*["\n", "\r\n", "\r"].choose(random).unwrap());
    (["", "\u{feff}"].choose(random).unwrap().to_string() + &text, numbers)
}

#[test]
fn random_tables_give_each_row_its_file() {
    let random = &mut crate::testing::seeded_rng();
    let names = ["Meier, Ben", "Ida \"Idi\" Berg", "Roth; Urs", "Zoë\nKeller", "O'Neil"];
    for _ in 0..400 {
        let stem = *["", "Müller, é; ", "οδός "].choose(random).unwrap();
        // Each name is a prefix of the next, apart from its extension.
        let name = |row: usize| format!("{stem}{}.pdf", "1".repeat(row + 1));
        let mut rows = Vec::new();
        let mut files = vec![file("spare", &name(20))];
        let mut invalid_rows = BTreeSet::new();
        let count = random.random_range(1..12);
        for row in 0..count {
            let mut address = format!("t{}@example.net", random.random_range(0..5));
            let mut cell = respell(random, &name(row));
            files.push(file(&row.to_string(), &respell(random, &name(row))));
            invalid_rows.insert(row);
            match random.random_range(0..20) {
                0 => _ = files.pop(),
                1 => files.push(file("twin", &respell(random, &name(row)))),
                2 if row + 1 < count => address.clear(),
                3 if row > 0 => {
                    cell = respell(random, &name(0));
                    invalid_rows.insert(0);
                }
                _ => _ = invalid_rows.remove(&row),
            }
            rows.push([address, names.choose(random).unwrap().to_string(), format!("00{row}/7"), cell]);
        }
        files.shuffle(random);
        let (text, numbers) = export(random, &rows);
        let plan = plan(&text, &files).unwrap();
        let faulty: Vec<_> = invalid_rows.iter().map(|row| numbers[*row]).collect();
        assert_eq!(
            Vec::from_iter(plan.row_errors.keys().copied()),
            faulty,
            "{text:?}: {:?}",
            plan.row_errors
        );
        let mut expected = BTreeMap::new();
        for (row, [address, name, reference, _]) in rows.into_iter().enumerate() {
            if !invalid_rows.contains(&row) {
                expected.insert(numbers[row], [address, name.replace('\n', " "), reference, row.to_string()]);
            }
        }
        let found = plan.rows.into_iter().map(|row| {
            let ids = row.content.files.into_iter().map(|file| file.id).collect();
            (row.number, [row.recipient.to_string(), row.content.name, row.content.reference, ids])
        });
        assert_eq!(BTreeMap::from_iter(found), expected, "{text:?}");
        assert!(plan.unused_files.iter().any(|file| file.id == "spare"));
    }
}

#[test]
#[ignore = "system, ci: slow"]
fn fuzzing_tables() {
    let read = |bytes: &[u8]| {
        let text = super::table_file::decode(bytes, "uk")
            .map_or_else(|_| String::from_utf8_lossy(bytes).into(), |(text, _)| text);
        plan(&text, &[file("a", "a.pdf")]).map(drop)
    };
    let seed =
        "Tenants\r\nName;E-mail;File\r\n\r\n\"Meier; \"\"Ben\"\"\";ben@example.net;a.pdf\r\n".to_owned();
    run(vec![
        Target::new("mailing-tables", read)
            .seed(seed)
            .dictionary(b"\"|;|,|\t|@|\n|.pdf")
            .places(&["rows"])
            .memory(128, 1 << 20),
    ]);
}
