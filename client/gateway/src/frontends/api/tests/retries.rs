//! Tests the manual's rule: retry after a lost response, a 5xx or `Retry-After`.

use super::ApiResponse;
use crate::frontends::api::error_response::{Code, Problem};
use crate::frontends::api::{openapi, routes};

/// Asserts that the rule retries this problem exactly if waiting can help. All tests' responses pass through here.
pub(super) fn expect_right_advice(response: &ApiResponse) {
    let Ok(problem) = serde_json::from_slice::<Problem>(&response.body) else { return };
    let is_temporary = match problem.code {
        Code::NotReady | Code::RequestUnderWay | Code::InternalError | Code::Unavailable => true,
        Code::TooManyRequests => !problem.detail.contains("has reached the limit"),
        Code::InvalidRequest
        | Code::Unauthorized
        | Code::SenderNotAllowed
        | Code::NotFound
        | Code::MethodNotAllowed
        | Code::AlreadyDecided
        | Code::NeedsRecipient
        | Code::NotAnswerable
        | Code::NotAccepted
        | Code::SenderFraud
        | Code::TooManyWebhooks
        | Code::TooLarge
        | Code::QuotaExceeded
        | Code::UnsupportedMediaType
        | Code::InvalidField
        | Code::MailRefused
        | Code::IdempotencyKeyReused => false,
    };
    assert_eq!(
        response.status >= 500 || response.header("retry-after").is_some(),
        is_temporary,
        "{problem:?}"
    );
}

#[test]
fn the_manual_names_the_calls_that_take_a_key() {
    let manual = include_str!("../../../../../../docs/developing/http-api.md");
    let rule = manual.split_once("## Was it sent?").unwrap().1.split_once("\n|").unwrap().0;
    assert!(rule.contains("`Retry-After`") && rule.contains("15 minutes"), "{rule}");
    let document = openapi::document();
    for route in routes().into_iter().filter(|route| route.method == "POST") {
        let takes_key = route.problems.contains(&Code::IdempotencyKeyReused);
        let parameters = document["paths"][route.path]["post"]["parameters"].to_string();
        let is_named = rule.contains(&format!("`{}`", route.path.replace("{id}", "ID")));
        assert_eq!([parameters.contains("Idempotency-Key"), is_named], [takes_key; 2], "{}", route.path);
    }
}
