//! Changes a running server's log filter.

use fairpost_api::v1::{LogFilter, SetLogFilterRequest};

use crate::key_share::{Error, ServerWithCredentials};

impl ServerWithCredentials {
    /// Has the node log what this filter lets through, until it is told otherwise or started again; with an empty one as it was started.
    /// Gives what it logs then; without a filter, what it logs now.
    ///
    /// # Errors
    ///
    /// [`Error::Silent`], or [`Error::Refused`] where it is no filter.
    pub async fn set_log_filter(&self, filter: Option<String>) -> Result<LogFilter, Error> {
        let answer = self.admin()?.set_log_filter(SetLogFilterRequest { filter }).await;
        answer.map(tonic::Response::into_inner).map_err(|status| self.explain(&status))
    }
}
