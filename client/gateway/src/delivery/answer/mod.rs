//! Acts for a recipient: signs his answer, opens the mail, and issues his certificate. The pickup pages and the HTTP
//! API both use this code, and differ only in how they authenticate him.

pub(crate) mod cluster_and_smtp_calls;
pub(crate) mod documents;
mod mail_state;
mod record;
pub(crate) mod sign_receipt_or_refusal;

use std::sync::Arc;

use crate::delivery::gateway::Gateway;
use cluster_and_smtp_calls::ClusterAndSmtpClient;
pub(crate) use mail_state::MailState;
pub(crate) use record::{obstacle, record};

/// The gateway, with the client through which it reaches the clusters for a recipient.
#[derive(Clone)]
pub(crate) struct RecipientAgent {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) backend: Arc<dyn ClusterAndSmtpClient>,
}

impl RecipientAgent {
    pub(crate) fn new(gateway: &Arc<Gateway>) -> Self {
        Self { gateway: Arc::clone(gateway), backend: Arc::new(Arc::clone(gateway)) }
    }
}
