//! The page that asks for a user's address.

use axum::http::StatusCode;
use axum::response::Response;
use fairpost::Address;
use fairpost::internal::address;
use maud::html;

use super::form::FormView;
use super::layout;
use super::visit::RequestContext;
use crate::storage::store::portal_drafts::Fields;

pub(super) fn page(
    context: &RequestContext,
    status: StatusCode,
    fields: &Fields,
    problem: Option<String>,
) -> Response {
    let problems = Vec::from_iter(problem.map(|problem| ("address".to_owned(), problem)));
    let form = FormView { context, fields, problems: &problems };
    let has_choice =
        context.gateway().config.portal.as_ref().is_some_and(|portal| portal.has_both_sign_in_methods());
    let content = html! {
        p.soft { (context.translate("portal-sign-in-intro")) }
        form method="post" action="/sign-in" {
            (form.hidden("next"))
            (form.input("address", "email", "portal-address", None))
            .actions {
                button { (context.translate("portal-continue")) }
                @if has_choice { button.second name="method" value="code" { (context.translate("portal-use-code")) } }
            }
        }
    };
    layout::dialog(context, status, "portal-sign-in", &content)
}

/// Parses a user's address in lower case, as the database stores it.
pub(super) fn user_address(input: &str) -> Option<Address> {
    address::read(&input.to_ascii_lowercase()).ok()
}
