//! Helpers that compose test mails and read their headers.

use fairpost::internal::mail::CoverMail;
use fairpost_proto::delivery_terms::DeliveryTerms;

/// Wraps a sealed part in a cover mail, as another provider would send it.
pub(crate) fn pack(terms: &DeliveryTerms, part: &[u8]) -> String {
    let cover = CoverMail {
        from: &terms.sender.address,
        to: &terms.recipient.address,
        expires: terms.expires,
        exchange: terms.exchange(),
        protocol: terms.protocol,
        message_id: "lease@certified.example.net",
        date: terms.created,
    };
    let mut mail = Vec::new();
    fairpost::internal::mail::pack(&cover, part, &mut mail).unwrap();
    String::from_utf8(mail).unwrap()
}

/// Returns the value of a header field. Continuation lines are ignored.
pub(crate) fn header<'m>(mail: &'m str, name: &str) -> Option<&'m str> {
    let header = mail.lines().take_while(|line| !line.is_empty());
    header
        .filter_map(|line| line.split_once(':'))
        .find(|(found, _)| found.eq_ignore_ascii_case(name))
        .map(|(_, value)| value.trim())
}

/// Returns the text of a PDF, on one line.
pub(crate) fn pdf_text(pdf: &std::path::Path) -> String {
    let raw =
        fairpost_tests::fault_injection::command("pdftotext", ["-raw", pdf.to_str().unwrap(), "-"]).unwrap();
    raw.split_whitespace().collect::<Vec<_>>().join(" ")
}
