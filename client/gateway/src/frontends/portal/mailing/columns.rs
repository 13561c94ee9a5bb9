//! Which column of a table is taken for what: a guess from its cells and headings, until the user chooses.
//!
//! No guess decides between two columns of addresses or of mobile numbers: that role stays open. In a table with
//! headings, only a heading makes a column the name or the reference.

use std::collections::BTreeSet;

use super::table::{self, Table, UNREAD_CELL};
use super::table_file::extension;
use crate::frontends::portal::session::digest;
use crate::model::spelling;
use crate::storage::store::portal_drafts::Fields;

// Each entry matches a whole heading, or whole words in one.
const FIRST_NAME_HEADINGS: &[&str] = &["firstname", "givenname", "forename", "vorname", "prénom"];
const SURNAME_HEADINGS: &[&str] = &[
    "surname",
    "lastname",
    "familyname",
    "familienname",
    "nachname",
    "cognome",
    "apellido",
    "apellidos",
    "nomdefamille",
];
const NAME_HEADINGS: &[&str] = &["name", "nom", "nome", "nombre"];
#[rustfmt::skip]
const PERSON_HEADINGS: &[&str] = &[
    "recipient", "tenant", "customer", "client", "member", "employee", "empfänger", "empfängername", "mieter",
    "mieterin", "mietername", "kunde", "kundenname", "mandant", "mitglied", "destinataire", "locataire", "destinatario",
    "inquilino", "cliente",
];
/// The only other words that a heading of names may have: "Property name" is none.
const NAME_FILLERS: &[&str] =
    &["full", "of", "the", "s", "des", "der", "du", "de", "del", "complet", "completo"];
const REFERENCE_HEADINGS: &[&str] = &[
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
    "referenznummer",
    "filenumber",
    "fileno",
];
const FILE_HEADINGS: &[&str] = &[
    "filename",
    "attachment",
    "attachments",
    "datei",
    "dateiname",
    "anhang",
    "fichier",
    "allegato",
    "archivo",
    "adjunto",
];
/// The endings by which a cell is taken for a file's name before that file is added.
#[rustfmt::skip]
const FILE_EXTENSIONS: &[&str] = &[
    "pdf", "doc", "docx", "odt", "rtf", "txt", "xls", "xlsx", "ods", "csv", "ppt", "pptx", "odp", "jpg", "jpeg", "png",
    "tif", "tiff", "gif", "heic", "zip", "xml", "html", "htm", "eml", "msg", "p7m",
];
// These match the beginning of a word, since a column too many among the candidates only causes a question.
const MOBILE_HEADINGS: &[&str] = &["mobil", "handy", "natel", "sms", "portable", "cell", "móvil"];
const PHONE_HEADINGS: &[&str] = &["phone", "telef", "teléf", "téléph", "teleph"];
const EMAIL_HEADINGS: &[&str] = &["email", "courriel"];

/// The columns that could have the recipients' addresses, and their mobile numbers.
#[derive(Default)]
pub(super) struct Candidates {
    pub(super) addresses: Vec<usize>,
    pub(super) phones: Vec<usize>,
}

impl Candidates {
    /// Finds the columns that could hold addresses or mobile numbers. A heading can be enough, since the only column
    /// with valid cells may be about other people.
    pub(super) fn of(table: &Table, is_file: impl Fn(&str) -> bool) -> Self {
        let columns_where =
            |fits: &dyn Fn(usize) -> bool| (0..table.width()).filter(|column| fits(*column)).collect();
        let has_heading = |column: usize, words| {
            table.headings.get(column).is_some_and(|heading| has_word_prefix(heading, words))
        };
        let has_address = |cell: &str| {
            let mut words = cell.split([' ', ';', ',', '/']).filter(|word| word.contains('@')).take(2);
            !is_file(cell)
                && (table::address(cell).is_some() || words.any(|word| table::address(word).is_some()))
        };
        let addresses = columns_where(&|column| {
            let is_plausible = || {
                table.column(column).next().is_none() || table.column(column).any(|cell| cell.contains('@'))
            };
            table.column(column).any(has_address) || has_heading(column, EMAIL_HEADINGS) && is_plausible()
        });
        let has_digits = |column| table.column(column).any(has_digit);
        let is_mobile = |column| {
            has_heading(column, MOBILE_HEADINGS)
                && (has_digits(column) || table.column(column).next().is_none())
        };
        let has_mobiles = (0..table.width()).any(is_mobile);
        let has_number = |column, prefix: &str| {
            table.column(column).any(|cell| spelling::phone_number(&format!("{prefix}{cell}")).is_some())
        };
        // Beside a column of mobile numbers, national ones are landlines. A spreadsheet may have dropped the plus sign.
        let is_phone = |column| {
            has_heading(column, PHONE_HEADINGS)
                && has_digits(column)
                && (!has_mobiles || has_number(column, "+"))
        };
        // A reference such as 0041234567 looks like an international number.
        let has_numbers = |column| has_number(column, "") && !has_heading(column, REFERENCE_HEADINGS);
        let phones = columns_where(&|column| has_numbers(column) || is_mobile(column) || is_phone(column));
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

    pub(super) fn has_role(self, column: usize) -> bool {
        self.roles().iter().any(|(.., assigned)| *assigned == Some(column))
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

    /// Encodes the column assignment for storing in a draft. It applies only to tables with the same `shape_digest`.
    pub(super) fn encode(self, table: &Table) -> String {
        let mut serializer = url::form_urlencoded::Serializer::new(String::new());
        serializer.extend_pairs(self.fields().0).append_pair("shape", &shape_digest(table)).finish()
    }

    pub(super) fn decode_saved(saved: &str, table: &Table) -> Option<Self> {
        let fields = crate::frontends::portal::form::decode(saved.as_bytes());
        (fields.get("shape") == shape_digest(table)).then(|| Self::from_fields(&fields))
    }

    pub(super) fn guess(
        table: &Table,
        candidates: &Candidates,
        is_file: impl Fn(&str) -> bool,
        is_uploaded: impl Fn(&str) -> bool,
    ) -> Self {
        let mut unassigned = UnassignedColumns { table, columns: (0..table.width()).collect() };
        let Candidates { addresses, phones } = candidates;
        unassigned.columns.retain(|column| !addresses.contains(column) && !phones.contains(column));
        let address = match addresses.as_slice() {
            [] => unassigned.take_first(|column| table.column(column).any(|cell| cell.contains('@'))),
            [only] => Some(*only),
            _ => None,
        };
        let [file, second_file] = [(); 2].map(|()| {
            unassigned
                .take_by_cells(&is_uploaded)
                .or_else(|| unassigned.take_by_cells(&is_file))
                .or_else(|| unassigned.take_by_heading(FILE_HEADINGS))
                // "File" alone, since "File no." is a reference.
                .or_else(|| unassigned.take_exact(&["file"]))
        });
        unassigned.columns.retain(|column| !has_mostly(table, *column, &is_file));
        let phone = match phones.as_slice() {
            [] => [MOBILE_HEADINGS, PHONE_HEADINGS].into_iter().find_map(|prefixes| {
                unassigned.take_first(|column| {
                    table.headings.get(column).is_some_and(|heading| has_word_prefix(heading, prefixes))
                })
            }),
            [only] => Some(*only),
            _ => None,
        };
        let mut reference = unassigned.take_by_heading(REFERENCE_HEADINGS);
        let surname = unassigned.take_by_heading(SURNAME_HEADINGS);
        let (mut name, surname) = match unassigned.take_by_heading(FIRST_NAME_HEADINGS) {
            Some(first) => (Some(first), surname.or_else(|| unassigned.take_names())),
            None => (unassigned.take_names(), surname),
        };
        // A title, which has one or two cells, may have been taken for the headings.
        if table.headings.len() < table.width().min(3) {
            name = unassigned.take_by_cells(may_be_name);
            reference = unassigned.take_by_cells(|cell| has_digit(cell) && !cell.contains('@'));
        }
        Self { address, name, surname, reference, file, second_file, phone }
    }
}

/// Whether a cell is, or has among its words, a heading that gives a column its role.
pub(super) fn is_known_heading(cell: &str) -> bool {
    let words = heading_words(cell);
    let lists = [
        FIRST_NAME_HEADINGS,
        SURNAME_HEADINGS,
        NAME_HEADINGS,
        PERSON_HEADINGS,
        REFERENCE_HEADINGS,
        FILE_HEADINGS,
    ];
    let is_entry = |word: &str| word == "file" || lists.iter().any(|list| list.contains(&word));
    let has_entry = words.windows(1).chain(words.windows(2)).any(|run| is_entry(&run.concat()));
    !has_digit(cell) && (has_entry || has_word_prefix(cell, EMAIL_HEADINGS))
}

fn has_digit(cell: &str) -> bool {
    cell.contains(|letter: char| letter.is_ascii_digit())
}

pub(super) fn may_be_name(cell: &str) -> bool {
    !has_digit(cell) && !cell.contains('@') && cell != UNREAD_CELL
}

pub(super) fn has_file_extension(cell: &str) -> bool {
    FILE_EXTENSIONS.contains(&extension(cell).as_str())
}

/// Whether at least half of the column's cells fit.
pub(super) fn has_mostly(table: &Table, column: usize, fits: impl Fn(&str) -> bool) -> bool {
    let matching_count = table.column(column).filter(|cell| fits(cell)).count();
    matching_count > 0 && 2 * matching_count >= table.column(column).count()
}

fn shape_digest(table: &Table) -> String {
    // Without headings, only the first row tells one table from another.
    let first_line =
        table.rows.first().filter(|_| table.headings.is_empty()).map_or(&table.headings, |row| &row.cells);
    format!("{:.16}", digest(&[&table.width().to_string(), &first_line.join("\t")]))
}

/// The columns that have no role yet.
struct UnassignedColumns<'t> {
    table: &'t Table,
    columns: BTreeSet<usize>,
}

impl UnassignedColumns<'_> {
    fn take_first(&mut self, fits: impl Fn(usize) -> bool) -> Option<usize> {
        let column = self.columns.iter().copied().find(|column| fits(*column))?;
        self.columns.take(&column)
    }

    fn take_by_cells(&mut self, fits: impl Fn(&str) -> bool) -> Option<usize> {
        let table = self.table;
        self.take_first(|column| has_mostly(table, column, &fits))
    }

    /// Takes the column whose heading's words fit, unless several do.
    fn take_only(&mut self, fits: impl Fn(usize, &[String]) -> bool) -> Option<usize> {
        let has_heading = |column: &usize| {
            self.table.headings.get(*column).is_some_and(|heading| fits(*column, &heading_words(heading)))
        };
        match *self.columns.iter().copied().filter(has_heading).collect::<Vec<_>>() {
            [only] => self.columns.take(&only),
            _ => None,
        }
    }

    fn take_exact(&mut self, entries: &[&str]) -> Option<usize> {
        let headings = &self.table.headings;
        let is_exact = |heading: &String| entries.contains(&table::lowercase_letters(heading).as_str());
        self.take_first(|column| headings.get(column).is_some_and(is_exact))
    }

    fn take_by_heading(&mut self, entries: &[&str]) -> Option<usize> {
        let has_entry = |_, words: &[String]| {
            words.windows(1).chain(words.windows(2)).any(|run| entries.contains(&run.concat().as_str()))
        };
        self.take_exact(entries).or_else(|| self.take_only(has_entry))
    }

    fn take_names(&mut self) -> Option<usize> {
        let is_about_names = |words: &[String]| {
            let mut words =
                words.iter().map(String::as_str).filter(|word| !NAME_FILLERS.contains(word)).peekable();
            words.peek().is_some()
                && words.all(|word| NAME_HEADINGS.contains(&word) || PERSON_HEADINGS.contains(&word))
        };
        let table = self.table;
        // "Tenant" may also head the tenants' numbers.
        self.take_exact(NAME_HEADINGS).or_else(|| {
            self.take_only(|column, words| is_about_names(words) && !has_mostly(table, column, has_digit))
        })
    }
}

fn heading_words(heading: &str) -> Vec<String> {
    let words = heading.split(|letter: char| !letter.is_alphabetic()).filter(|word| !word.is_empty());
    words.map(str::to_lowercase).collect()
}

/// Whether one of `prefixes` starts at a word of the heading. It may span words, as `lastname` in "Last name".
fn has_word_prefix(heading: &str, prefixes: &[&str]) -> bool {
    let words = heading_words(heading);
    let letters = words.concat();
    let mut rest = letters.as_str();
    words.iter().any(|word| {
        let is_mentioned = prefixes.iter().any(|prefix| rest.starts_with(prefix));
        rest = rest.get(word.len()..).unwrap_or_default();
        is_mentioned
    })
}
