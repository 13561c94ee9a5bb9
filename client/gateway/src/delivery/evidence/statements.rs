//! What the gateway states on a certificate, besides the timeline.

use fairpost::Trust;
use fairpost::delivery_certificate::Statement;
use fairpost_mime::mime::FileList;
use fairpost_proto::ids::Digest;

use super::certificate_pdf::DeliveryCertificateInputs;
use crate::delivery::gateway::Gateway;
use crate::model::{Mail, Stage};

/// Identifies the letter and its files, unless the certificate shows them from the mail itself.
pub(super) fn describe_letter(mail: &Mail, parts: &mut DeliveryCertificateInputs) {
    let is_accepted = parts.proof.is_some() && mail.stage == Stage::Accepted;
    let is_inside = parts.opening.is_some() || is_accepted && parts.sealed.is_some();
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    if !is_inside {
        parts.subject = given(&mail.subject);
        parts.stated.extend(given(&mail.message_id).map(Statement::MessageId));
        parts.stated.extend(attachments(&mail.options.attachments));
    }
    // The recipient of an accepted mail gets this file too.
    if parts.proof.is_some() && !is_accepted {
        parts.stated.extend(mail.options.reference.clone().map(Statement::Reference));
        parts.stated.extend((!is_inside).then_some(Statement::ContentInPosting));
    }
}

pub(super) fn attachments(list: &FileList) -> Vec<Statement> {
    let listed = list.files.iter().map(|file| Statement::Attachment {
        name: file.name.clone(),
        bytes: file.bytes,
        sha256: Digest::new(file.sha256),
    });
    listed.chain((list.omitted > 0).then_some(Statement::MoreAttachments(list.omitted))).collect()
}

/// Who runs the cluster, and where its ID is published: at least on the gateway's verification page.
pub(super) fn cluster(gateway: &Gateway, trust: &Trust) -> Vec<Statement> {
    let is_it =
        |name: &str| gateway.clusters.get(name).is_ok_and(|known| known.trust().cluster() == trust.cluster());
    let settings = gateway.config.clusters.iter().find(|settings| is_it(&settings.name));
    let place = settings
        .and_then(|settings| settings.published_at.clone().or_else(|| gateway.config.verification_page()));
    let operators = Statement::Operators(settings.and_then(|settings| settings.operators.clone()));
    std::iter::once(operators).chain(place.map(Statement::ClusterIdPublishedAt)).collect()
}
