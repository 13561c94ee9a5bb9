//! Which column of a table is taken for what: a guess from its cells and headings, until the user chooses.
//!
//! No guess decides between two columns of addresses or of mobile numbers: that role stays open.

use std::collections::BTreeSet;

use super::table::{self, Table};
use crate::frontends::portal::session::digest;
use crate::model::spelling;
use crate::storage::store::portal_drafts::Fields;

// Whole headings, and beginnings of words.
const FIRST_NAMES: &[&str] = &["firstname", "givenname", "forename", "vorname", "prénom"];
const SURNAMES: &[&str] =
    &["surname", "lastname", "familyname", "familienname", "nachname", "cognome", "apellido"];
const NAMES: &[&str] = &["name", "nom", "nome", "nombre"];
const REFERENCES: &[&str] = &[
    "ref",
    "réf",
    "rif",
    "reference",
    "référence",
    "referenz",
    "referencia",
    "riferimento",
    "zeichen",
    "aktenzeichen",
];
const FILES: &[&str] =
    &["filename", "attachment", "datei", "anhang", "fichier", "allegato", "archivo", "adjunto"];
const MOBILES: &[&str] = &["mobil", "handy", "natel", "sms", "portable", "cell", "móvil"];
const PHONES: &[&str] = &["phone", "telef", "teléf", "téléph", "teleph"];
const EMAILS: &[&str] = &["email", "courriel"];

/// The columns that could have the recipients' addresses, and their mobile numbers.
#[derive(Default)]
pub(super) struct Candidates {
    pub(super) addresses: Vec<usize>,
    pub(super) phones: Vec<usize>,
}

impl Candidates {
    /// A column also counts by its heading alone, since the other one may be somebody else's.
    pub(super) fn of(table: &Table, is_file: impl Fn(&str) -> bool) -> Self {
        let all = |fits: &dyn Fn(usize) -> bool| (0..table.width()).filter(|column| fits(*column)).collect();
        let is_headed =
            |column: usize, words| table.headings.get(column).is_some_and(|one| mentions(one, words));
        let has_address = |cell: &str| {
            let mut words = cell.split([' ', ';', ',', '/']).filter(|word| word.contains('@')).take(2);
            !is_file(cell)
                && (table::address(cell).is_some() || words.any(|word| table::address(word).is_some()))
        };
        let addresses = all(&|column| {
            let is_meant = || {
                table.column(column).next().is_none() || table.column(column).any(|cell| cell.contains('@'))
            };
            table.column(column).any(has_address) || is_headed(column, EMAILS) && is_meant()
        });
        let has_digits =
            |column| table.column(column).any(|cell| cell.contains(|letter: char| letter.is_ascii_digit()));
        let is_mobile = |column| {
            is_headed(column, MOBILES) && (has_digits(column) || table.column(column).next().is_none())
        };
        let has_mobiles = (0..table.width()).any(is_mobile);
        let has_number = |column, prefix: &str| {
            table.column(column).any(|cell| spelling::phone_number(&format!("{prefix}{cell}")).is_some())
        };
        // Beside a column of mobile numbers, national ones are landlines. A spreadsheet may have dropped the plus sign.
        let is_phone = |column| {
            is_headed(column, PHONES) && has_digits(column) && (!has_mobiles || has_number(column, "+"))
        };
        let phones = all(&|column| has_number(column, "") || is_mobile(column) || is_phone(column));
        Self { addresses, phones }
    }
}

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
        candidates: &Candidates,
        is_file: impl Fn(&str) -> bool,
        is_uploaded: impl Fn(&str) -> bool,
    ) -> Self {
        let mut free = Free { table, columns: (0..table.width()).collect() };
        let has_digit = |cell: &str| cell.contains(|letter: char| letter.is_ascii_digit());
        let Candidates { addresses, phones } = candidates;
        free.columns.retain(|column| !addresses.contains(column) && !phones.contains(column));
        let address = match addresses.as_slice() {
            [] => free.first(|column| table.column(column).any(|cell| cell.contains('@'))),
            [only] => Some(*only),
            _ => None,
        };
        let file = free.mostly(&is_uploaded).or_else(|| free.mostly(&is_file)).or_else(|| free.headed(FILES));
        let second_file = free.mostly(&is_uploaded).or_else(|| free.mostly(&is_file));
        let phone = match phones.as_slice() {
            [] => free.headed(MOBILES).or_else(|| free.headed(PHONES)),
            [only] => Some(*only),
            _ => None,
        };
        let reference = free.headed(REFERENCES);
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
    // Without headings, only the first row tells one table from another.
    let first =
        table.rows.first().filter(|_| table.headings.is_empty()).map_or(&table.headings, |row| &row.cells);
    format!("{:.16}", digest(&[&table.width().to_string(), &first.join("\t")]))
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
        let is_exact = |heading: &String| words.contains(&table::letters(heading).as_str());
        self.first(|column| headings.get(column).is_some_and(is_exact))
            .or_else(|| self.first(|column| headings.get(column).is_some_and(|one| mentions(one, words))))
    }
}

/// Whether one of these begins where a word of the heading does. It may go on into the next, as in "Last name".
fn mentions(heading: &str, beginnings: &[&str]) -> bool {
    let words = heading.split(|letter: char| !letter.is_alphabetic()).filter(|word| !word.is_empty());
    let words: Vec<_> = words.map(str::to_lowercase).collect();
    let letters = words.concat();
    let mut rest = letters.as_str();
    words.iter().any(|word| {
        let is_mentioned = beginnings.iter().any(|beginning| rest.starts_with(beginning));
        rest = rest.get(word.len()..).unwrap_or_default();
        is_mentioned
    })
}

/// A column's name in a spreadsheet: A to Z, then AA.
pub(super) fn column_name(column: usize) -> String {
    let letter = |index: usize| ('A'..='Z').nth(index);
    (column / 26).checked_sub(1).and_then(letter).into_iter().chain(letter(column % 26)).collect()
}
