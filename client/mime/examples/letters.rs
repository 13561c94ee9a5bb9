//! Renders mails as the recipient's page does, for the seeded test of letters in `client/verify-page/test/letters`.
//! Each line of the input is a mail as a JSON string, and each line of the output is its text and link hosts.

use std::error::Error;
use std::io::{self, Write as _};

use fairpost_mime::mail_viewer::{MailStructure, TempFileRange, Texts};
use fairpost_proto::ids::Timestamp;

struct Untranslated;

impl Texts for Untranslated {
    fn format(&self, id: &str, _variables: &[(&str, &str)]) -> String {
        id.to_owned()
    }

    fn date(&self, at: Timestamp) -> String {
        at.seconds().to_string()
    }

    fn day(&self, date: time::Date) -> String {
        date.to_string()
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    for line in io::stdin().lines() {
        let mut file = tempfile::tempfile()?;
        file.write_all(serde_json::from_str::<String>(&line?)?.as_bytes())?;
        let mail = MailStructure::read(&TempFileRange::new(file)?, &Untranslated)?.ok_or("too many parts")?;
        let page = mail.page(&Untranslated);
        let body = page.body.unwrap_or_default().into_string();
        writeln!(io::stdout(), "{}", serde_json::json!({ "body": body, "links": page.links }))?;
    }
    Ok(())
}
