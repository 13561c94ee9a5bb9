//! Checks that the previous release can open what this version has written.

use super::{ColumnFamilySpec, Ledger};
use crate::consensus::LogStore;
use crate::signing::store::Store as WitnessStore;

fn names(columns: &[ColumnFamilySpec]) -> String {
    let mut names: Vec<&str> = columns.iter().map(|column| column.name()).collect();
    names.sort_unstable();
    names.join(" ")
}

#[test]
fn databases_have_only_released_columns() {
    let found = [Ledger::COLUMNS, LogStore::COLUMNS, WitnessStore::COLUMNS].map(names);
    let expected = [
        "blocks certificates earlier exchanges meta nodes tokens",
        "cut entries meta",
        "acknowledged acknowledgements ballots blamed certificates handed handed-evidence held left left-blocks left-openings meta newest \
         promised receipts statements voted",
    ];
    assert_eq!(
        found, expected,
        "0.9.0 cannot open a database with an unknown column family: put new data into a database of its own"
    );
}
