//! A table that is loaded from a workbook. LibreOffice has written the workbooks in `inputs`.

use std::io::{Cursor, Read as _, Write as _};

use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

use super::super::fixture::PortalGateway;
use super::submit;
use super::table_file::{letters, load};

const XLSX: &[u8] = include_bytes!("../inputs/tenants.xlsx");
const ODS: &[u8] = include_bytes!("../inputs/tenants.ods");
const FILTERED_XLSX: &[u8] = include_bytes!("../inputs/filtered.xlsx");
const FILTERED_ODS: &[u8] = include_bytes!("../inputs/filtered.ods");
const SHEET: &str = "xl/worksheets/sheet2.xml";
const CONTENT: &str = "content.xml";

/// The workbook with a replacement in one of its files.
fn edited(workbook: &[u8], file: &str, from: &str, to: &str) -> Vec<u8> {
    let mut archive = ZipArchive::new(Cursor::new(workbook)).unwrap();
    let mut text = String::new();
    archive.by_name(file).unwrap().read_to_string(&mut text).unwrap();
    assert!(text.contains(from), "{from}");
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    for index in 0..archive.len() {
        let entry = archive.by_index(index).unwrap();
        if entry.name_raw() != file.as_bytes() {
            writer.raw_copy_file(entry).unwrap();
        }
    }
    writer.start_file(file, SimpleFileOptions::default().compression_level(Some(1))).unwrap();
    writer.write_all(text.replacen(from, to, 1).as_bytes()).unwrap();
    writer.finish().unwrap().into_inner()
}

#[tokio::test]
async fn a_workbook_gives_the_same_as_pasting() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let table = "\n\tTenants\n\n\tE-mail\tName\tReference\tSince\tRent\n\
                 \tben@example.net\tMüller, Ben \"Benno\"\t4711\t1 May\t900.50\n\n\
                 \tida@example.net\tIda Berg\t0042\t1 June\t1200\n\turs@example.net\tUrs & Eva\t4712";
    let pasted = submit(&anna, &anna.get("/new").await.path, &[("table", table)], &[]).await;
    pasted.expect_all(200, &["Send 3 letters", "Row 8"]);
    for (name, workbook) in [("a.xlsx", XLSX), ("a.ods", ODS), ("renamed.csv", XLSX), ("renamed.xlsx", ODS)] {
        let review = load(&anna, name, workbook).await;
        assert_eq!(letters(&review), letters(&pasted), "{name}");
        assert!(!review.text.contains("class=\"note\""), "{review:?}");
    }
    assert_eq!(portal.stored_draft_files(), 0);
}

/// Rows 2, 4 and 5 are filtered out, and row 7 and column B are hidden. Formulas give zeros down to row 50.
#[tokio::test]
async fn a_workbook_gives_what_its_user_saw() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let shown = "E-mail\t\tName\tReference\tStatus\tRent\tYear\tDue\n\nben@example.net\t\tBen Meier\t01067\n\n\n\
                 zoe@example.net\t\tZoë Keller\tINV-2027-0007\n\nola@example.net\t\tOla Lind\t2027/114\n\
                 kim@example.net\t\tKim Vogel\tFlat B2\nlea@example.net\t\tLea Frei\t4711";
    let pasted = submit(&anna, &anna.get("/new").await.path, &[("table", shown)], &[]).await;
    for workbook in [FILTERED_XLSX, FILTERED_ODS] {
        let review = load(&anna, "a.xlsx", workbook).await;
        review.expect_all(200, &["Send 5 letters", "filters them: 4.", "columns that were left out: B."]);
        assert_eq!(letters(&review), letters(&pasted));
        assert_eq!(review.confirmation().1, "", "an ordinary mailing needs no tick");
    }
}

#[tokio::test]
async fn the_note_on_hidden_rows_goes_with_its_table() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let draft = load(&anna, "a.xlsx", FILTERED_XLSX).await.path.replace("/mailing", "");
    let form = anna.get(&draft).await;
    let hidden = |name| form.between(&format!("name=\"{name}\" value=\""), "\"");
    let loaded = form.between("<textarea id=\"table\"", "</textarea>").split_once('>').unwrap().1;
    for (table, has_note) in [(loaded, true), ("ida@example.net", false)] {
        let notes = ["table_hidden_rows", "table_digest"].map(|name| (name, hidden(name)));
        let review = submit(&anna, &draft, &[notes[0], notes[1], ("table", table)], &[]).await;
        assert_eq!(review.text.contains("filters them: 4."), has_note, "{review:?}");
    }
}

/// In `inputs/merged.*`, A2:A3 and B4:C4 are merged, and LibreOffice has kept what A3 and C4 had before.
#[tokio::test]
async fn a_cell_under_a_merged_cell_is_empty() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let shown = "E-mail\tName\tReference\nben@example.net\tBen Meier\tA1\n\nida@example.net\tIda Berg\n\
                 urs@example.net\tUrs Frei\tA4";
    let pasted = submit(&anna, &anna.get("/new").await.path, &[("table", shown)], &[]).await;
    pasted.expect(200, "Send 3 letters");
    for workbook in [&include_bytes!("../inputs/merged.xlsx")[..], include_bytes!("../inputs/merged.ods")] {
        assert_eq!(letters(&load(&anna, "a.xlsx", workbook).await), letters(&pasted));
    }
}

#[tokio::test]
async fn an_amount_is_read_only_if_the_file_has_its_text() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    for (workbook, status, text) in
        [(FILTERED_XLSX, 422, "In column F"), (FILTERED_ODS, 200, "<td>1,200.00</td>")]
    {
        let review = load(&anna, "a.xlsx", workbook).await;
        anna.post(&review.path, &[review.revision()[0], ("address", "0"), ("reference", "5")])
            .await
            .expect(status, text);
    }
}

#[tokio::test]
async fn a_comment_is_no_part_of_a_number() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let comment =
        "<office:annotation><text:p>Ask Eva</text:p></office:annotation><text:p>A&amp;<text:s/>01067";
    let workbook = edited(FILTERED_ODS, CONTENT, "<text:p>01067", comment);
    load(&anna, "a.ods", &workbook).await.expect(200, "<td>A&amp; 01067</td>");
}

#[tokio::test]
async fn other_cells_block_only_in_a_column_that_is_used() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    for workbook in [XLSX, ODS] {
        let mut review = load(&anna, "a.xlsx", workbook).await;
        // Column E has a date, an error and a time, and column F a fraction and a number of 17 digits.
        for (column, texts) in [("4", ["3 problems", "In column E"]), ("5", ["2 problems", "In column F"])] {
            review = anna
                .post(&review.path, &[review.revision()[0], ("address", "1"), ("reference", column)])
                .await;
            review.expect_all(422, &texts);
        }
    }
}

#[tokio::test]
async fn a_drawings_text_is_not_taken_for_a_name() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let name = "<text:p>Berg</text:p>";
    for (drawing, status, text) in [
        ("<draw:text-box><text:p>Draft</text:p></draw:text-box>", 422, "In column C"),
        ("<draw:image><text:p/></draw:image>", 200, "Send 3 letters"),
    ] {
        let workbook = edited(ODS, CONTENT, name, &format!("{name}<draw:frame>{drawing}</draw:frame>"));
        load(&anna, "a.ods", &workbook).await.expect(status, text);
    }
}

#[tokio::test]
async fn no_guess_decides_between_two_sheets() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    for workbook in [
        edited(XLSX, "xl/workbook.xml", "state=\"hidden\"", ""),
        edited(ODS, CONTENT, "table:display=\"false\"", "table:display=\"true\""),
    ] {
        load(&anna, "a.xlsx", &workbook)
            .await
            .expect_all(422, &["Tenants, Former.", "old@example.net</textarea>"]);
    }
}

#[tokio::test]
async fn huge_inflated_and_damaged_workbooks_are_refused() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let ods_rows = |repeats: u32, columns: u32, text: &str| {
        let row = format!(
            "<table:table-row table:number-rows-repeated=\"{repeats}\"><table:table-cell office:value-type=\"string\" \
             table:number-columns-repeated=\"{columns}\"><text:p>{text}</text:p></table:table-cell></table:table-row>"
        );
        edited(ODS, CONTENT, "</table:table>", &(row + "</table:table>"))
    };
    load(&anna, "a.ods", &ods_rows(100, 100, "a")).await.expect(200, "Send 3 letters");
    let empty_row = "<table:table-row><table:table-cell table:number-columns-repeated=\"16000\"/><table:table-cell/>\
                     </table:table-row>";
    let far_cell = "<row r=\"1000000\"><c r=\"XFD1000000\"><v>1</v></c></row></sheetData>";
    for (workbook, message) in [
        ([XLSX, &vec![0; 5_000_000]].concat(), "workbook is too large"),
        (
            edited(XLSX, SHEET, "<sheetData>", &format!("{}<sheetData>", " ".repeat(25_000_000))),
            "workbook is too large",
        ),
        (edited(XLSX, SHEET, "</sheetData>", far_cell), "more than 1"),
        (ods_rows(1_000_000, 90, "a"), "workbook is too large"),
        (ods_rows(1000, 100, &"a".repeat(1000)), "workbook is too large"),
        (ods_rows(1000, 10, "<text:s text:c=\"30000\"/>"), "workbook is too large"),
        (
            edited(ODS, CONTENT, "</table:table>", &(empty_row.repeat(200) + "</table:table>")),
            "workbook is too large",
        ),
        (ods_rows(1, 1, "<table:table/>"), "cannot be read"),
        (XLSX[..XLSX.len() / 2].to_vec(), "cannot be read"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0\0".to_vec(), "without a password"),
    ] {
        load(&anna, "a.xlsx", &workbook).await.expect_all(422, &[message, "old@example.net</textarea>"]);
    }
}
