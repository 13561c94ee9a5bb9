//! A table that is loaded from a workbook. LibreOffice has written `inputs/tenants.*`.

use std::io::{Cursor, Read as _, Write as _};

use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

use super::super::fixture::PortalGateway;
use super::submit;
use super::table_file::{letters, load};

const XLSX: &[u8] = include_bytes!("../inputs/tenants.xlsx");
const ODS: &[u8] = include_bytes!("../inputs/tenants.ods");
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
        assert_eq!(letters(review.expect(200, "filtered out or hidden")), letters(&pasted), "{name}");
    }
    assert_eq!(portal.stored_draft_files(), 0);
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
