//! The words on certificates, in each language.

use fairpost_proto::ids::{Timestamp, Verdict};
use time::OffsetDateTime;

/// A language in which certificates are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Language {
    /// English.
    #[default]
    English,
    /// German.
    German,
    /// Italian.
    Italian,
}

impl Language {
    /// All of them.
    pub const ALL: &'static [Self] = &[Self::English, Self::German, Self::Italian];

    /// Its code (BCP 47): `en`, `de`, `it`.
    pub const fn code(self) -> &'static str {
        match self {
            Self::English => "en",
            Self::German => "de",
            Self::Italian => "it",
        }
    }

    /// `time` in words, in UTC: "Thursday, 24 December 2026, 06:33:04 UTC".
    pub fn moment(self, time: Timestamp) -> String {
        self.texts().moment(time)
    }

    pub(super) const fn texts(self) -> &'static Texts {
        match self {
            Self::English => &ENGLISH,
            Self::German => &GERMAN,
            Self::Italian => &ITALIAN,
        }
    }
}

/// What a certificate says of one verdict.
pub(super) struct Outcome {
    pub(super) heading: &'static str,
    /// The same in a sentence, with sender and recipient.
    pub(super) sentence: fn(&str, &str) -> String,
    /// What happened at the recorded time.
    pub(super) recorded: &'static str,
    pub(super) not_proved: &'static [&'static str],
}

/// All words of one language.
pub(super) struct Texts {
    pub(super) title: &'static str,
    pub(super) released: Outcome,
    pub(super) refused: Outcome,
    pub(super) expired: Outcome,
    pub(super) withdrawn: Outcome,
    /// Withdrawn by the sender's provider, which could not deliver it.
    pub(super) undeliverable: Outcome,
    pub(super) from: &'static str,
    pub(super) to: &'static str,
    pub(super) subject: &'static str,
    pub(super) subject_note: &'static str,
    pub(super) deadline: &'static str,
    pub(super) created: &'static str,
    pub(super) created_note: &'static str,
    pub(super) recipient: &'static str,
    pub(super) sender: &'static str,
    /// Who certified an address.
    pub(super) certified: fn(&str, &str) -> String,
    pub(super) nobody: &'static str,
    pub(super) servers: &'static str,
    /// The servers' names, how many they are, of how many, and the cluster's name.
    pub(super) decided: fn(&str, usize, usize, &str) -> String,
    pub(super) exchange: &'static str,
    pub(super) cluster: &'static str,
    pub(super) times: &'static str,
    pub(super) check: &'static str,
    pub(super) check_how: &'static str,
    pub(super) check_trust: &'static str,
    pub(super) not_proved: &'static str,
    pub(super) inside: &'static str,
    pub(super) absent: &'static str,
    pub(super) readable: &'static str,
    pub(super) locked: &'static str,
    pub(super) shut: &'static str,
    /// What the embedded files are.
    pub(super) proof_file: &'static str,
    pub(super) mail_file: &'static str,
    /// Weekday from Monday on, day, month from January on, year, and time of day.
    moment: fn(usize, u8, usize, i32, &str) -> String,
}

impl Texts {
    pub(super) const fn outcome(&self, verdict: Verdict, is_undeliverable: bool) -> &Outcome {
        match verdict {
            Verdict::Released => &self.released,
            Verdict::Refused => &self.refused,
            Verdict::Expired => &self.expired,
            Verdict::Withdrawn if is_undeliverable => &self.undeliverable,
            Verdict::Withdrawn => &self.withdrawn,
        }
    }

    /// `time` in words, in UTC.
    pub(super) fn moment(&self, time: Timestamp) -> String {
        let seconds = i64::try_from(time.seconds()).unwrap_or(i64::MAX);
        let Ok(date) = OffsetDateTime::from_unix_timestamp(seconds) else { return time.to_string() };
        let (hour, minute, second) = date.to_hms();
        let clock = format!("{hour:02}:{minute:02}:{second:02}");
        let (weekday, month) = (date.weekday().number_days_from_monday(), u8::from(date.month()));
        (self.moment)(weekday.into(), date.day(), usize::from(month) - 1, date.year(), &clock)
    }
}

/// The name at this place, in a list of days or months.
fn nth(names: &str, place: usize) -> &str {
    names.split(' ').nth(place).unwrap_or_default()
}

const ENGLISH: Texts = Texts {
    title: "Certificate for a certified e-mail",
    released: Outcome {
        heading: "Delivered",
        sentence: |from, to| {
            format!("{to} accepted this mail from {from} before the deadline, and signed a receipt for it.")
        },
        recorded: "Accepted",
        not_proved: &[
            "that anybody has read the mail, or agrees with it;",
            "who sat at the recipient's computer: the authority above vouches that the signing key belongs to the address.",
        ],
    },
    refused: Outcome {
        heading: "Refused",
        sentence: |from, to| {
            format!("{to} declined this mail from {from}, and signed that. Nobody can ever open the mail.")
        },
        recorded: "Refused",
        not_proved: &[
            "that the recipient knew what the mail says: nobody could open it;",
            "who sat at the recipient's computer: the authority above vouches that the signing key belongs to the address.",
        ],
    },
    expired: Outcome {
        heading: "Not accepted in time",
        sentence: |from, to| {
            format!(
                "No acceptance of this mail from {from} to {to} was recorded before the deadline. Nobody can ever open the mail."
            )
        },
        recorded: "Expired",
        not_proved: &["that the mail was sent, or that it arrived."],
    },
    withdrawn: Outcome {
        heading: "Withdrawn",
        sentence: |from, to| {
            format!(
                "This mail from {from} to {to} was withdrawn before it was accepted. Nobody can ever open the mail."
            )
        },
        recorded: "Withdrawn",
        not_proved: &["that the mail was sent, or that it arrived."],
    },
    undeliverable: Outcome {
        heading: "Withdrawn as undeliverable",
        sentence: |from, to| {
            format!(
                "The sender's provider withdrew this mail from {from} to {to} because it could not be delivered. \
                 Nobody can ever open the mail."
            )
        },
        recorded: "Withdrawn",
        not_proved: &["who withdrew the mail, and why: that is the provider's statement."],
    },
    from: "From",
    to: "To",
    subject: "Subject",
    subject_note: "as the sender states it; not proved",
    deadline: "Deadline",
    created: "Sealed",
    created_note: "by the sender's clock",
    recipient: "Recipient identified by",
    sender: "Sender identified by",
    certified: |authority, address| format!("{authority}, which certified the signing key for {address}"),
    nobody: "nobody: the recipient signed nothing",
    servers: "Decided by",
    decided: |names, voters, members, cluster| {
        format!("{names}: {voters} of the {members} independent servers of “{cluster}”")
    },
    exchange: "Exchange",
    cluster: "Cluster",
    times: "All times are in UTC. Local clocks may differ from it by hours.",
    check: "How to check it",
    check_how: "This page only sums up, and anybody could print one like it. What counts is the proof inside this file. Anybody can \
                check that with the free program fairpost, without a network:",
    check_trust: "The file cluster.trust says which servers are meant. Get it from their operators, or from somebody else whom you trust: \
                  not from whoever gave you this certificate.",
    not_proved: "What it does not prove",
    inside: "What is inside",
    absent: "This file has the proof attached (proof.cbor), and not the mail.",
    readable: "This file has the proof (proof.cbor) and the sealed mail (message.fairpost) attached. Whoever has this file can read the mail.",
    locked: "This file has the proof (proof.cbor) and the sealed mail (message.fairpost) attached. It does not open the mail.",
    shut: "This file has the proof (proof.cbor) and the sealed mail (message.fairpost) attached.",
    proof_file: "The proof, for the program fairpost",
    mail_file: "The sealed mail that the proof is about",
    moment: |weekday, day, month, year, clock| {
        let weekday = nth("Monday Tuesday Wednesday Thursday Friday Saturday Sunday", weekday);
        let month = nth(
            "January February March April May June July August September October November December",
            month,
        );
        format!("{weekday}, {day} {month} {year}, {clock} UTC")
    },
};

const GERMAN: Texts = Texts {
    title: "Nachweis zu einem E-Mail-Einschreiben",
    released: Outcome {
        heading: "Zugestellt",
        sentence: |from, to| {
            format!(
                "{to} hat diese E-Mail von {from} vor Ablauf der Frist angenommen und den Empfang mit einer Signatur bestätigt."
            )
        },
        recorded: "Angenommen",
        not_proved: &[
            "dass jemand die E-Mail gelesen hat oder ihr zustimmt;",
            "wer am Computer des Empfängers saß: Die oben genannte Stelle bürgt dafür, dass der Signaturschlüssel zur Adresse gehört.",
        ],
    },
    refused: Outcome {
        heading: "Annahme verweigert",
        sentence: |from, to| {
            format!(
                "{to} hat diese E-Mail von {from} abgelehnt und das signiert. Niemand kann die E-Mail mehr öffnen."
            )
        },
        recorded: "Abgelehnt",
        not_proved: &[
            "dass der Empfänger den Inhalt kannte: Niemand konnte die E-Mail öffnen;",
            "wer am Computer des Empfängers saß: Die oben genannte Stelle bürgt dafür, dass der Signaturschlüssel zur Adresse gehört.",
        ],
    },
    expired: Outcome {
        heading: "Nicht rechtzeitig angenommen",
        sentence: |from, to| {
            format!(
                "Bis zum Ablauf der Frist wurde keine Annahme dieser E-Mail von {from} an {to} verzeichnet. Niemand kann die E-Mail \
                 mehr öffnen."
            )
        },
        recorded: "Abgelaufen",
        not_proved: &["dass die E-Mail abgeschickt wurde oder ankam."],
    },
    withdrawn: Outcome {
        heading: "Zurückgezogen",
        sentence: |from, to| {
            format!(
                "Diese E-Mail von {from} an {to} wurde zurückgezogen, bevor sie angenommen wurde. Niemand kann die \
                 E-Mail mehr öffnen."
            )
        },
        recorded: "Zurückgezogen",
        not_proved: &["dass die E-Mail abgeschickt wurde oder ankam."],
    },
    undeliverable: Outcome {
        heading: "Als unzustellbar zurückgezogen",
        sentence: |from, to| {
            format!(
                "Der Anbieter des Absenders hat diese E-Mail von {from} an {to} zurückgezogen, weil sie nicht \
                 zugestellt werden konnte. Niemand kann die E-Mail mehr öffnen."
            )
        },
        recorded: "Zurückgezogen",
        not_proved: &["wer die E-Mail zurückgezogen hat und warum: Das ist die Angabe des Anbieters."],
    },
    from: "Von",
    to: "An",
    subject: "Betreff",
    subject_note: "laut Absender; nicht bewiesen",
    deadline: "Frist",
    created: "Versiegelt",
    created_note: "nach der Uhr des Absenders",
    recipient: "Empfänger bestätigt von",
    sender: "Absender bestätigt von",
    certified: |authority, address| {
        format!("{authority}; dort wurde der Signaturschlüssel für {address} beglaubigt")
    },
    nobody: "niemandem: Der Empfänger hat nichts signiert",
    servers: "Entschieden von",
    decided: |names, voters, members, cluster| {
        format!("{names}: {voters} der {members} unabhängigen Server von „{cluster}“")
    },
    exchange: "Vorgang",
    cluster: "Cluster",
    times: "Alle Zeiten in UTC (Weltzeit). In Mitteleuropa ist es eine Stunde später, im Sommer zwei.",
    check: "So wird er geprüft",
    check_how: "Diese Seite fasst nur zusammen, und jeder könnte eine solche drucken. Es zählt der Beweis in dieser Datei. Jeder kann ihn mit \
                dem freien Programm fairpost prüfen, auch ohne Netz:",
    check_trust: "Die Datei cluster.trust sagt, welche Server gemeint sind. Holen Sie sie bei deren Betreibern oder bei jemand anderem, dem Sie \
                  vertrauen: nicht bei dem, der Ihnen diesen Nachweis gab.",
    not_proved: "Was er nicht beweist",
    inside: "Was darin steckt",
    absent: "An dieser Datei hängt der Beweis (proof.cbor), nicht die E-Mail.",
    readable: "An dieser Datei hängen der Beweis (proof.cbor) und die versiegelte E-Mail (message.fairpost). Wer diese Datei hat, kann die E-Mail \
               lesen.",
    locked: "An dieser Datei hängen der Beweis (proof.cbor) und die versiegelte E-Mail (message.fairpost). Sie öffnet die E-Mail nicht.",
    shut: "An dieser Datei hängen der Beweis (proof.cbor) und die versiegelte E-Mail (message.fairpost).",
    proof_file: "Der Beweis, für das Programm fairpost",
    mail_file: "Die versiegelte E-Mail, um die es geht",
    moment: |weekday, day, month, year, clock| {
        let weekday = nth("Montag Dienstag Mittwoch Donnerstag Freitag Samstag Sonntag", weekday);
        let month =
            nth("Januar Februar März April Mai Juni Juli August September Oktober November Dezember", month);
        format!("{weekday}, {day}. {month} {year}, {clock} Uhr UTC")
    },
};

const ITALIAN: Texts = Texts {
    title: "Certificato di una e-mail raccomandata",
    released: Outcome {
        heading: "Consegnata",
        sentence: |from, to| {
            format!(
                "{to} ha accettato questa e-mail di {from} prima della scadenza e ne ha firmato la ricevuta."
            )
        },
        recorded: "Accettata",
        not_proved: &[
            "che qualcuno abbia letto l'e-mail o ne condivida il contenuto;",
            "chi fosse al computer del destinatario: l'autorità indicata sopra garantisce che la chiave di firma appartiene all'indirizzo.",
        ],
    },
    refused: Outcome {
        heading: "Rifiutata",
        sentence: |from, to| {
            format!(
                "{to} ha rifiutato questa e-mail di {from} e lo ha firmato. Nessuno potrà mai aprire l'e-mail."
            )
        },
        recorded: "Rifiutata",
        not_proved: &[
            "che il destinatario conoscesse il contenuto: nessuno poteva aprire l'e-mail;",
            "chi fosse al computer del destinatario: l'autorità indicata sopra garantisce che la chiave di firma appartiene all'indirizzo.",
        ],
    },
    expired: Outcome {
        heading: "Non accettata in tempo",
        sentence: |from, to| {
            format!(
                "Prima della scadenza non è stata registrata alcuna accettazione di questa e-mail di {from} a {to}. Nessuno potrà mai \
                 aprire l'e-mail."
            )
        },
        recorded: "Scaduta",
        not_proved: &["che l'e-mail sia stata spedita o sia arrivata."],
    },
    withdrawn: Outcome {
        heading: "Ritirata",
        sentence: |from, to| {
            format!(
                "Questa e-mail da {from} a {to} è stata ritirata prima che fosse accettata. Nessuno potrà mai \
                 aprire l'e-mail."
            )
        },
        recorded: "Ritirata",
        not_proved: &["che l'e-mail sia stata spedita o sia arrivata."],
    },
    undeliverable: Outcome {
        heading: "Ritirata perché non recapitabile",
        sentence: |from, to| {
            format!(
                "Il fornitore del mittente ha ritirato questa e-mail da {from} a {to} perché non è stato possibile \
                 consegnarla. Nessuno potrà mai aprire l'e-mail."
            )
        },
        recorded: "Ritirata",
        not_proved: &["chi abbia ritirato l'e-mail e perché: è una dichiarazione del fornitore."],
    },
    from: "Da",
    to: "A",
    subject: "Oggetto",
    subject_note: "secondo il mittente; non provato",
    deadline: "Scadenza",
    created: "Sigillata",
    created_note: "secondo l'orologio del mittente",
    recipient: "Destinatario identificato da",
    sender: "Mittente identificato da",
    certified: |authority, address| {
        format!("{authority}, che ha certificato la chiave di firma per {address}")
    },
    nobody: "nessuno: il destinatario non ha firmato nulla",
    servers: "Deciso da",
    decided: |names, voters, members, cluster| {
        format!("{names}: {voters} dei {members} server indipendenti di «{cluster}»")
    },
    exchange: "Scambio",
    cluster: "Cluster",
    times: "Tutti gli orari sono in UTC. In Italia è un'ora più tardi, d'estate due.",
    check: "Come verificarlo",
    check_how: "Questa pagina è solo un riassunto, e chiunque potrebbe stamparne una simile. Conta la prova contenuta in questo file. Chiunque può \
                verificarla con il programma libero fairpost, anche senza rete:",
    check_trust: "Il file cluster.trust dice di quali server si tratta. Lo si chiede ai loro gestori o a un'altra persona di fiducia: non a chi ha \
                  consegnato questo certificato.",
    not_proved: "Che cosa non prova",
    inside: "Che cosa contiene",
    absent: "A questo file è allegata la prova (proof.cbor), non l'e-mail.",
    readable: "A questo file sono allegate la prova (proof.cbor) e l'e-mail sigillata (message.fairpost). Chi ha questo file può leggere l'e-mail.",
    locked: "A questo file sono allegate la prova (proof.cbor) e l'e-mail sigillata (message.fairpost). Il file non apre l'e-mail.",
    shut: "A questo file sono allegate la prova (proof.cbor) e l'e-mail sigillata (message.fairpost).",
    proof_file: "La prova, per il programma fairpost",
    mail_file: "L'e-mail sigillata a cui si riferisce la prova",
    moment: |weekday, day, month, year, clock| {
        let weekday = nth("lunedì martedì mercoledì giovedì venerdì sabato domenica", weekday);
        let month = nth(
            "gennaio febbraio marzo aprile maggio giugno luglio agosto settembre ottobre novembre dicembre",
            month,
        );
        format!("{weekday} {day} {month} {year}, ore {clock} UTC")
    },
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_told_in_words() {
        let time = Timestamp::from_millis(1_798_093_984_512).unwrap();
        assert_eq!(time.to_string(), "2026-12-24T06:33:04.512Z");
        assert_eq!(ENGLISH.moment(time), "Thursday, 24 December 2026, 06:33:04 UTC");
        assert_eq!(GERMAN.moment(time), "Donnerstag, 24. Dezember 2026, 06:33:04 Uhr UTC");
        assert_eq!(ITALIAN.moment(time), "giovedì 24 dicembre 2026, ore 06:33:04 UTC");
    }
}
