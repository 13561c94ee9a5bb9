//! A JSON object whose first key, `checksum`, has the SHA-256 of the text after its comma, without white space.

use std::io;
use std::path::Path;

use fairpost_common::atomic_file;
use fairpost_proto::ids::Digest;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Error;

fn checksum(body: &str) -> String {
    Digest::of(body.split_ascii_whitespace().collect::<String>().as_bytes()).to_string()
}

pub(super) fn write(path: &Path, object: &impl Serialize) -> Result<(), Error> {
    let written = serde_json::to_string_pretty(object).map_err(io::Error::from).and_then(|text| {
        let body = text.trim_start_matches('{');
        atomic_file::write(path, format!("{{\n  \"checksum\": \"{}\",{body}\n", checksum(body)).as_bytes())
    });
    written.map_err(|source| Error::Io { path: path.to_owned(), source })
}

/// Also reads an object without a checksum, as versions before 0.5.0 wrote it.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    let text = std::fs::read_to_string(path)?;
    if let Some((first_field, body)) = text.split_once(',')
        && first_field.contains("\"checksum\"")
        && !first_field.contains(&checksum(body))
    {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it does not match its checksum"));
    }
    Ok(serde_json::from_str(text.trim_start_matches('\u{feff}'))?)
}
