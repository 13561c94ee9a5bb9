//! Which column of a table is taken for what: a guess from its cells and headings, until the user chooses.

use std::collections::BTreeSet;

use super::table::{self, Table};
use crate::frontends::portal::session::digest;
use crate::model::spelling;
use crate::storage::store::portal_drafts::Fields;

const FIRST_NAMES: &[&str] = &["first", "given", "vorname", "prénom"];
const SURNAMES: &[&str] = &["surname", "lastname", "family", "nachname", "cognome", "apellido"];
const NAMES: &[&str] = &["name", "nom"];
const REFERENCES: &[&str] = &["ref", "réf", "rif", "zeichen"];
const FILES: &[&str] =
    &["filename", "attachment", "datei", "anhang", "fichier", "allegato", "archivo", "adjunto"];
const MOBILES: &[&str] = &["mobil", "handy", "natel", "sms", "portable", "cell", "móvil"];
const PHONES: &[&str] = &["phone", "telef", "teléf"];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Columns {
    pub(super) address: Option<usize>,
    pub(super) name: Option<usize>,
    pub(super) surname: Option<usize>,
    pub(super) reference: Option<usize>,
    pub(super) file: Option<usize>,
    pub(super) second_file: Option<usize>,
    pub(super) phone: Option<usize>,
}

impl Columns {
    /// Each role's field in the form, the id of its label, and its column.
    pub(super) const fn roles(self) -> [(&'static str, &'static str, Option<usize>); 7] {
        [
            ("address", "mailing-column-address", self.address),
            ("name", "mailing-column-name", self.name),
            ("surname", "mailing-column-surname", self.surname),
            ("reference", "portal-reference", self.reference),
            ("file", "mailing-column-file", self.file),
            ("second_file", "mailing-column-second-file", self.second_file),
            ("phone", "mailing-column-phone", self.phone),
        ]
    }

    pub(super) fn from_fields(fields: &Fields) -> Self {
        let [address, name, surname, reference, file, second_file, phone] =
            Self::default().roles().map(|(role, ..)| fields.get(role).parse().ok());
        Self { address, name, surname, reference, file, second_file, phone }
    }

    pub(super) fn fields(self) -> Fields {
        let field =
            |(role, _, column): (&str, _, Option<usize>)| Some((role.to_owned(), column?.to_string()));
        Fields(self.roles().into_iter().filter_map(field).collect())
    }

    /// The choice as a draft keeps it. It holds only for tables of this shape.
    pub(super) fn save(self, table: &Table) -> String {
        let mut saved = url::form_urlencoded::Serializer::new(String::new());
        saved.extend_pairs(self.fields().0).append_pair("shape", &shape(table)).finish()
    }

    pub(super) fn saved(saved: &str, table: &Table) -> Option<Self> {
        let fields = crate::frontends::portal::form::decode(saved.as_bytes());
        (fields.get("shape") == shape(table)).then(|| Self::from_fields(&fields))
    }

    pub(super) fn guess(
        table: &Table,
        is_file: impl Fn(&str) -> bool,
        is_uploaded: impl Fn(&str) -> bool,
    ) -> Self {
        let mut free = Free { table, columns: (0..table.width()).collect() };
        let has_digit = |cell: &str| cell.contains(|letter: char| letter.is_ascii_digit());
        // The leftmost, since an owner's or agent's address is often more complete than the tenant's.
        let address = free.mostly(|cell| table::address(cell).is_some());
        let address =
            address.or_else(|| free.first(|column| table.column(column).any(|cell| cell.contains('@'))));
        let file = free.mostly(&is_uploaded).or_else(|| free.mostly(&is_file)).or_else(|| free.headed(FILES));
        let second_file = free.mostly(&is_uploaded).or_else(|| free.mostly(&is_file));
        let phone = free.headed(MOBILES).or_else(|| free.headed(PHONES));
        let reference = free.headed(REFERENCES);
        let phone = phone.or_else(|| free.mostly(|cell| spelling::phone_number(cell).is_some()));
        let surname = free.headed(SURNAMES);
        let (name, surname) = match free.headed(FIRST_NAMES) {
            Some(first) => (Some(first), surname.or_else(|| free.headed(NAMES))),
            None => (free.headed(NAMES), surname),
        };
        let name = match (name, surname) {
            (None, None) => free.mostly(|cell| !has_digit(cell) && !cell.contains('@')),
            _ => name,
        };
        let reference = reference.or_else(|| free.mostly(|cell| has_digit(cell) && !cell.contains('@')));
        Self { address, name, surname, reference, file, second_file, phone }
    }
}

fn shape(table: &Table) -> String {
    format!("{:.16}", digest(&[&table.width().to_string(), &table.headings.join("\t")]))
}

/// The columns that have no role yet.
struct Free<'t> {
    table: &'t Table,
    columns: BTreeSet<usize>,
}

impl Free<'_> {
    fn first(&mut self, fits: impl Fn(usize) -> bool) -> Option<usize> {
        let column = self.columns.iter().copied().find(|column| fits(*column))?;
        self.columns.take(&column)
    }

    fn mostly(&mut self, fits: impl Fn(&str) -> bool) -> Option<usize> {
        let table = self.table;
        self.first(|column| {
            let fitting = table.column(column).filter(|cell| fits(cell)).count();
            fitting > 0 && 2 * fitting >= table.column(column).count()
        })
    }

    fn headed(&mut self, words: &[&str]) -> Option<usize> {
        let headings = &self.table.headings;
        let has_word = |heading: &String| words.iter().any(|word| table::letters(heading).contains(word));
        self.first(|column| headings.get(column).is_some_and(has_word))
    }
}

/// A column's name in a spreadsheet: A to Z, then AA.
pub(super) fn column_name(column: usize) -> String {
    let letter = |index: usize| ('A'..='Z').nth(index);
    (column / 26).checked_sub(1).and_then(letter).into_iter().chain(letter(column % 26)).collect()
}
