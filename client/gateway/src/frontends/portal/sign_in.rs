//! The routes for signing in, and the mailed code.
//!
//! The limits on sent and wrong codes are those of the pickup pages. Since this code opens all of a sender's mails, and
//! anybody can ask for one, it has nine digits, and starts one session, in the browser that asked.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Request;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use fairpost::{Address, Span};
use maud::html;
use rand::RngExt as _;

use super::form::{self, FormView};
use super::sign_in_page::{page, user_address};
use super::visit::{Failure, PageResult, RequestContext};
use super::{layout, openid, session};
use crate::delivery::message::{Message, TextBlock};
use crate::frontends::pages::browser_security::{clear_cache, then_clear_cache};
use crate::frontends::pages::one_time_codes::{CODE_LIFETIME, CodeCheck, IssueResult, OneTimeCodes};
use crate::model::{address_hash, domain, random_id};
use crate::services::smtp::ReturnPath;
use crate::storage::store::portal_drafts::Fields;

const BROWSER_COOKIE: &str = "browser";
/// How long a used code still leads to its session. After a double click the browser drops the first response.
const CODE_REUSE_WINDOW: Span = Span::from_seconds(60);

pub(super) async fn show(Extension(context): Extension<Arc<RequestContext>>) -> Response {
    if context.query.get("cache") == "clear" {
        return clear_cache();
    }
    let response = page(&context, StatusCode::OK, &context.query, None);
    match context.cookie(session::SIGNED_OUT_COOKIE) {
        Some("yes") => then_clear_cache(response, "/sign-in?cache=clear"),
        _ => response,
    }
}

/// Shows the code page again in another language, in the browser that has asked for a code.
pub(super) async fn show_code_page(Extension(context): Extension<Arc<RequestContext>>) -> Response {
    match context.cookie(BROWSER_COOKIE).and(user_address(context.query.get("address"))) {
        Some(_) => code_page(&context, StatusCode::OK, &context.query, None),
        None => page(&context, StatusCode::OK, &context.query, None),
    }
}

pub(super) async fn begin(
    Extension(context): Extension<Arc<RequestContext>>,
    request: Request,
) -> PageResult {
    let (fields, _) = form::read(request).await?;
    let refuse =
        |id| Ok(page(&context, StatusCode::UNPROCESSABLE_ENTITY, &fields, Some(context.translate(id))));
    let Some(user) = user_address(fields.get("address")) else { return refuse("portal-no-account") };
    match context.gateway().config.portal_domain(domain(&user)) {
        Some(settings) if settings.oidc.is_some() && fields.get("method") != "code" => {
            openid::begin(&context, &user, &fields).await
        }
        Some(_) if context.gateway().config.portal_access(&user).is_none() => refuse("portal-no-account"),
        Some(settings) if settings.code => Box::pin(send_code(&context, &user, &fields)).await,
        Some(_) => refuse("portal-no-code"),
        None => refuse("portal-no-account"),
    }
}

fn rate_limit_key(user: &Address) -> String {
    format!("portal:{}", address_hash(user))
}

async fn send_code(context: &RequestContext, user: &Address, fields: &Fields) -> PageResult {
    let (limits, key) = (OneTimeCodes::of(context.gateway()), rate_limit_key(user));
    if let IssueResult::TooMany(until) | IssueResult::LockedOut(until) =
        limits.issue(&key, context.now).await?
    {
        let problem = context.translate_with(
            "portal-code-paused",
            "time",
            context.texts.time_with_remaining(context.now, until),
        );
        return Ok(code_page(context, StatusCode::TOO_MANY_REQUESTS, fields, Some(problem)));
    }
    let browser_id = context.cookie(BROWSER_COOKIE).map_or_else(random_id, str::to_owned);
    let digit_groups = [(); 3].map(|()| format!("{:03}", fairpost_proto::os_rng().random_range(0..1000)));
    let digest = session::digest(&[&browser_id, user.as_str(), &digit_groups.concat()]);
    context
        .store()
        .add_portal_code(&digest, user, context.now.plus(CODE_LIFETIME), &session::new_secret())
        .await?;
    if let Err(error) = mail_code(context, user, digit_groups.join(" ")).await {
        tracing::warn!("cannot send a sign-in code: {error:#}");
        context.store().remove_portal_code(&digest).await?;
        limits.cancel_issue(&key).await?;
        return Ok(page(
            context,
            StatusCode::SERVICE_UNAVAILABLE,
            fields,
            Some(context.translate("code-unsent")),
        ));
    }
    let page = code_page(context, StatusCode::OK, fields, None);
    Ok(context.set_cookie(page, BROWSER_COOKIE, &browser_id, CODE_LIFETIME.millis() / 1000))
}

async fn mail_code(context: &RequestContext, user: &Address, code: String) -> anyhow::Result<()> {
    let (gateway, subject) = (context.gateway(), context.translate("portal-code-subject"));
    let ((brand, texts), domain) =
        (gateway.brand_and_texts(Some(user), context.texts.code()), &gateway.config.domain);
    let message = Message {
        trace_fields: Vec::new(),
        from: (brand.provider.name.clone(), format!("no-reply@{domain}")),
        to: user.clone(),
        title: subject.clone(),
        subject,
        date: context.now,
        id: format!("{}@{domain}", random_id()),
        extra_fields: vec![("Auto-Submitted", "auto-generated".to_owned())],
        blocks: vec![
            TextBlock::Code { label: context.translate("code-mail-code"), code },
            TextBlock::Note(context.translate_with(
                "portal-code-warning",
                "url",
                &context.portal.settings.url,
            )),
        ],
        attachments: Vec::new(),
    };
    let from = ReturnPath::Ignored.address(&gateway.config);
    gateway.relay.send_interactive(&from, user, message.write(&brand, &texts)?).await?;
    Ok(())
}

fn code_page(
    context: &RequestContext,
    status: StatusCode,
    fields: &Fields,
    problem: Option<String>,
) -> Response {
    let problems = Vec::from_iter(problem.map(|problem| ("code".to_owned(), problem)));
    let form = FormView { context, fields, problems: &problems };
    let content = html! {
        p.soft { (context.translate_with("portal-code-sent", "address", fields.get("address"))) }
        form method="post" action="/sign-in/code" {
            (form.hidden("next")) (form.hidden("address"))
            (form.input("code", "text", "portal-code", None))
            .actions {
                button { (context.translate("portal-sign-in")) }
                button.second formaction="/sign-in" name="method" value="code" { (context.translate("code-again")) }
            }
        }
    };
    // The page answers a form, whereas its links to other languages need a URL that shows it.
    let query = Fields(["address", "next"].map(|name| (name.to_owned(), fields.get(name).to_owned())).into());
    let context = RequestContext { uri: Uri::from_static("/sign-in/code"), query, ..context.clone() };
    layout::dialog(&context, status, "portal-code-title", &content)
}

pub(super) async fn check_code(
    Extension(context): Extension<Arc<RequestContext>>,
    request: Request,
) -> PageResult {
    let (fields, _) = form::read(request).await?;
    let allows_code =
        |user: &Address| context.gateway().config.portal_access(user).is_some_and(|settings| settings.code);
    let user = user_address(fields.get("address")).filter(allows_code).ok_or(Failure::BadForm)?;
    let browser_id = context.cookie(BROWSER_COOKIE).unwrap_or_default();
    // Counted per browser, so that a stranger's guesses lock nobody else out.
    let attempts_key = format!("portal:{}", session::digest(&[browser_id, user.as_str()]));
    let code: String = fields.get("code").chars().filter(char::is_ascii_digit).collect();
    let digest = session::digest(&[browser_id, user.as_str(), &code]);
    let secret = context.store().portal_code(&digest, context.now).await?;
    let problem = match OneTimeCodes::of(context.gateway())
        .count_attempt(&attempts_key, secret.is_some(), context.now)
        .await?
    {
        CodeCheck::Correct => {
            let secret = secret.and_then(|secret| String::from_utf8(secret).ok()).ok_or(Failure::BadForm)?;
            let (new_session, session_key) =
                (session::new(&context.portal.settings, user, context.now), session::digest(&[&secret]));
            context
                .store()
                .redeem_portal_code(&digest, context.now.plus(CODE_REUSE_WINDOW), &session_key, &new_session)
                .await?;
            if let Some(session) = context.store().portal_session(&session_key, context.now).await? {
                return session::switch_to(&context, &session, &secret, fields.get("next")).await;
            }
            context.translate("portal-code-wrong")
        }
        CodeCheck::LockedOut(until) => context.translate_with(
            "portal-code-paused",
            "time",
            context.texts.time_with_remaining(context.now, until),
        ),
        _ => context.translate("portal-code-wrong"),
    };
    Ok(code_page(&context, StatusCode::UNPROCESSABLE_ENTITY, &fields, Some(problem)))
}
