//! Sends new tokens to the other members, batching those made at about the same time.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::debug;

use crate::members::Members;
use crate::messages::{TOKENS, TokenCopy};

/// How long tokens gather.
const GATHER: Duration = Duration::from_millis(400);

/// Hands on what is made, until nobody makes any more.
pub(super) async fn run(mut made: mpsc::Receiver<TokenCopy>, others: Vec<u16>, members: Arc<dyn Members>) {
    while let Some(first) = made.recv().await {
        sleep(GATHER).await;
        let mut copies = vec![first];
        while copies.len() < TOKENS
            && let Ok(more) = made.try_recv()
        {
            copies.push(more);
        }
        for member in &others {
            let (member, handed) = (*member, members.send_tokens(*member, copies.clone()));
            // One that is slow or away delays nobody: the call ends in time, and it will ask.
            tokio::spawn(async move {
                if let Err(problem) = handed.await {
                    debug!(member, problem, "failed to replicate tokens to a member");
                }
            });
        }
    }
}
