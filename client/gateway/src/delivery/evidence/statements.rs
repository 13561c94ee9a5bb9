//! What the gateway states on a certificate, besides the timeline.

use fairpost::Trust;
use fairpost::delivery_certificate::Statement;
use fairpost_mime::mime::FileList;
use fairpost_proto::ids::Digest;

use super::certificate_pdf::DeliveryCertificateInputs;
use crate::delivery::gateway::Gateway;
use crate::model::{Mail, Stage};

/// Adds the mail's subject, Message-ID and hashes to a certificate, unless that shows them from the embedded letter.
pub(super) fn describe_mail(mail: &Mail, inputs: &mut DeliveryCertificateInputs) {
    let non_empty = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let statements = &mut inputs.provider_statements;
    if inputs.opening.is_none() && inputs.sealed_mail.is_none() {
        inputs.subject = non_empty(&mail.subject);
        statements.extend(non_empty(&mail.message_id).map(Statement::MessageId));
        statements.extend(mail.options.letter_sha256.map(Digest::new).map(Statement::LetterDigest));
        let list = &mail.options.attachments;
        statements.extend(if mail.is_archived { numbered_attachments(list) } else { attachments(list) });
    }
    // Until it is archived, the recipient of an accepted mail gets this certificate too, and must not see the reference.
    if inputs.proof.is_some() && (mail.stage != Stage::Accepted || mail.is_archived) {
        statements.extend(mail.options.reference.clone().map(Statement::Reference));
    }
}

/// For attachments whose names have been erased with the content.
pub(super) fn numbered_attachments(list: &FileList) -> Vec<Statement> {
    let mut list = list.clone();
    (1..).zip(&mut list.files).for_each(|(number, file)| file.name = Some(format!("#{number}")));
    attachments(&list)
}

pub(super) fn attachments(list: &FileList) -> Vec<Statement> {
    let statements = list.files.iter().map(|file| Statement::Attachment {
        name: file.name.clone(),
        bytes: file.bytes,
        sha256: Digest::new(file.sha256),
    });
    statements.chain((list.omitted > 0).then_some(Statement::MoreAttachments(list.omitted))).collect()
}

/// Who runs the cluster, and where its ID is published: at least on the gateway's verification page.
pub(super) fn cluster(gateway: &Gateway, trust: &Trust) -> Vec<Statement> {
    let is_same_cluster = |name: &str| {
        gateway.clusters.get(name).is_ok_and(|cluster| cluster.trust().cluster() == trust.cluster())
    };
    let settings = gateway.config.clusters.iter().find(|settings| is_same_cluster(&settings.name));
    let publication_place = settings
        .and_then(|settings| settings.published_at.clone().or_else(|| gateway.config.verification_page()));
    let operators = Statement::Operators(settings.and_then(|settings| settings.operators.clone()));
    std::iter::once(operators).chain(publication_place.map(Statement::ClusterIdPublishedAt)).collect()
}
