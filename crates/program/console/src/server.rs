//! From an HTTP request to a page, and from the page to the response.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::response::{AppendHeaders, IntoResponse, Response};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use subtle::ConstantTimeEq as _;
use thalweg_auth::token::TokenError;
use thalweg_login::Failure;
use thalweg_telemetry::ops::Client;
use thalweg_types::{Caller, Proof};
use tokio::time::timeout;

use crate::gateway::Gateway;
use crate::html::{Page, layout};
use crate::identity::{self, Credential};
use crate::pages::{self, Changed, download, late_form};
use crate::problem::Problem;
use crate::route::{Address, Route};
use crate::visit::Visit;
use crate::{Shared, admission, cookies, handover, live};

/// The largest form: a record of about 1 MiB that is mostly plain text.
const FORM_BYTES_MAX: usize = 2 << 20;
/// The limit for unauthenticated clients, which may only log in.
const LOGIN_BYTES_MAX: usize = 64 << 10;
const FORM_TIME_MAX: Duration = Duration::from_secs(10);

/// Its parts share one scope, and are served as one file to save requests.
const SCRIPT: &str = concat!(
    include_str!("../assets/script/page.js"),
    include_str!("../assets/script/forms.js"),
    include_str!("../assets/script/times.js"),
    include_str!("../assets/script/charts.js"),
    include_str!("../assets/script/live.js"),
    include_str!("../assets/script/records.js"),
);

/// Path, media type and content.
const ASSETS: [(&str, &str, &str); 3] = [
    (layout::STYLE_PATH, "text/css; charset=utf-8", include_str!("../assets/console.css")),
    (layout::SCRIPT_PATH, "text/javascript; charset=utf-8", SCRIPT),
    (layout::ICON_PATH, "image/svg+xml", include_str!("../assets/icon.svg")),
];

/// On every response. Nothing inline runs, nothing is loaded from elsewhere, and no other site may frame or cache a page.
const HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

pub(crate) async fn answer(
    State(shared): State<Arc<Shared>>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
) -> Response {
    let has_sign_on = shared.parts.sign_on.is_some();
    let asset = ASSETS.iter().find(|(path, ..)| *path == request.uri().path());
    let mut response = match asset {
        Some((_, kind, content)) => ([(header::CONTENT_TYPE, *kind)], *content).into_response(),
        None => respond(shared, &client, request).await.unwrap_or_else(|problem| {
            document(problem.status, layout::document(None, None, &Page::of_problem(&problem)))
        }),
    };
    let headers = response.headers_mut();
    headers.extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    // A stranger's connection is cut after ten seconds (S1). The provider's callback must not arrive on one whose time is nearly over, because
    // its code works only once.
    if has_sign_on && client.session.is_some_and(|session| session.is_stranger()) {
        headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn respond(
    shared: Arc<Shared>,
    client: &Client,
    request: Request,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let (connected, guard) = (&client.connected, &shared.guard);
    let needs_identity = admission::needs_identity(guard, client, &head.headers)?;
    let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
    let address = Address::parse(path).ok_or_else(|| Problem::not_found("no such page"))?;
    let (identity, credential) = identity::identify(&shared, client, &head.headers).await?;
    let is_known = identity.proof != Proof::None;
    if let Some(session) = client.session.as_ref().filter(|_| is_known) {
        session.recognise();
    }
    let sent = cookies::token(&head.headers, guard);
    let caller = Arc::new(Caller { identity, ..Caller::clone(connected) });
    let mut visit = Visit {
        gateway: Gateway::new(&shared.parts, Arc::clone(&caller)),
        unused_logins: shared
            .parts
            .sign_on
            .as_ref()
            .and_then(|_| cookies::unused_logins(&head.headers, guard)),
        token: sent.map_or_else(cookies::new_token, str::to_owned),
        referrer: admission::referrer(&head.headers),
        is_update: wants_events(&head.headers),
        shared: Arc::clone(&shared),
        caller,
        credential,
        address,
    };
    let is_login = visit.address.route().is_login();
    let must_log_in = !is_known && (needs_identity || visit.unused_logins.is_some());
    if must_log_in && (!is_login || visit.is_update) {
        // An open page can reload itself before the logout's own answer has deleted these cookies.
        let deleted = (visit.credential == Credential::LoggedOut).then(|| {
            cookies::set_session([], guard)
                .into_iter()
                .chain([cookies::set_unused_logins(None, guard)])
        });
        let response = ask_to_log_in(&head, body, visit).await?;
        return Ok(with_cookies(deleted.into_iter().flatten(), response));
    }
    if head.method == Method::POST {
        read_form(&head, body, &mut visit, if is_login { LOGIN_BYTES_MAX } else { FORM_BYTES_MAX })
            .await?;
    }
    let is_first_use = is_known && !is_login && visit.unused_logins > Some(0);
    let set = [
        sent.is_none().then(|| cookies::set_token(&visit.token, guard)),
        is_first_use.then(|| cookies::set_unused_logins(Some(0), guard)),
    ];
    Ok(with_cookies(set.into_iter().flatten(), dispatch(&head, visit).await?))
}

async fn dispatch(head: &Parts, visit: Visit) -> Result<Response, Problem> {
    let guard = &visit.shared.guard;
    if let (&Method::GET, Some(sign_on)) = (&head.method, &visit.shared.parts.sign_on) {
        match visit.address.route() {
            Route::SignOn => return Ok(Box::pin(sign_on.begin(&visit, &head.headers)).await),
            Route::Callback => return Ok(Box::pin(sign_on.finish(&visit, &head.headers)).await),
            _ => {}
        }
    }
    let page = match head.method {
        Method::GET if wants_events(&head.headers) => return live::stream(visit),
        Method::GET if visit.address.route() == Route::Download => {
            return download::records(visit).await;
        }
        Method::GET if visit.address.route() == Route::Bytes => {
            return download::bytes(&visit).await;
        }
        Method::GET | Method::HEAD => {
            let page = pages::show(&visit).await;
            // The token has expired while the page was made. The next request renews it.
            if page.status == StatusCode::FORBIDDEN && visit.awaits_renewal() {
                return Ok(redirect(&visit.address));
            }
            page
        }
        Method::POST if visit.address.route() == Route::Handover => {
            return Ok(handover::go_on(&visit, &head.headers));
        }
        Method::POST => match carry_out(&visit).await {
            Changed::Shown(page) => page,
            Changed::Done(notice, address) => {
                let set = cookies::set_notice(notice, &head.headers, guard);
                return Ok(with_cookies([set], redirect(&address)));
            }
            Changed::Session(session, notice, address) => {
                let unrenewed =
                    visit.unused_logins.map(|_| cookies::set_unused_logins(None, guard));
                let notice = notice.map(|it| cookies::set_notice(it, &head.headers, guard));
                let response = handover::begin(&visit, &session, &address);
                return Ok(with_cookies(unrenewed.into_iter().chain(notice), response));
            }
        },
        _ => return Ok(StatusCode::METHOD_NOT_ALLOWED.into_response()),
    };
    let notice = cookies::notice(&head.headers, guard);
    let shown = notice.as_ref().map(|_| [(header::SET_COOKIE, cookies::delete_notice(guard))]);
    let markup = layout::document(Some(&visit), notice.as_ref(), &page);
    Ok((shown, document(page.status, markup)).into_response())
}

/// A change runs to its end even if the browser leaves, as it does at a second click. Its form could not be sent again.
async fn carry_out(visit: &Visit) -> Changed {
    if visit.address.route().is_login() {
        return Box::pin(pages::change(visit)).await;
    }
    let permit = Arc::clone(&visit.shared.changes).acquire_owned().await;
    let visit = visit.clone();
    let changing = tokio::spawn(async move {
        let _permit = permit;
        Box::pin(pages::change(&visit)).await
    });
    changing.await.unwrap_or_else(|_| {
        let advice = "It may have been applied. The log of this gateway shows the cause.";
        let problem =
            Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the change has failed", advice);
        Changed::Shown(Page::of_problem(&problem))
    })
}

/// Adds the form's fields to the visit's address. A proxy adds its token to forged requests too, so these checks apply to every user.
async fn read_form(
    head: &Parts,
    body: Body,
    visit: &mut Visit,
    bytes_max: usize,
) -> Result<(), Problem> {
    admission::check_origin(&visit.shared.guard, &head.headers)?;
    let form = timeout(FORM_TIME_MAX, to_bytes(body, bytes_max)).await.ok().and_then(Result::ok);
    let too_large =
        || Problem::input(format!("the form is incomplete or over {} KiB", bytes_max >> 10));
    visit.address = visit.address.route().address().with_encoded(&form.ok_or_else(too_large)?);
    if bool::from(visit.text("token").as_bytes().ct_eq(visit.token.as_bytes())) {
        return Ok(());
    }
    let advice = "Nothing was changed. Allow cookies, reload the page and try again.";
    Err(Problem::new(StatusCode::FORBIDDEN, "the form's token is missing or outdated", advice))
}

async fn ask_to_log_in(head: &Parts, body: Body, mut visit: Visit) -> Result<Response, Problem> {
    let is_logged_out = visit.credential == Credential::LoggedOut;
    visit.unused_logins = visit.unused_logins.filter(|_| !is_logged_out);
    let renews = visit.unused_logins.is_some();
    Ok(match &visit.credential {
        _ if visit.is_update && (renews || is_logged_out) => live::expired(),
        _ if visit.is_update => StatusCode::FORBIDDEN.into_response(),
        credential if head.method == Method::POST => {
            // A token is found to have expired only if its signature is right, so this is no stranger's form.
            let was_known =
                *credential == Credential::EndedSession(Failure::Token(TokenError::Expired));
            let bytes_max = if was_known { FORM_BYTES_MAX } else { LOGIN_BYTES_MAX };
            read_form(head, body, &mut visit, bytes_max).await?;
            page(&visit, &late_form::after_session(&visit))
        }
        _ => {
            let login = if renews { Route::SignOn } else { Route::Login };
            redirect(&login.address().with("next", &visit.address))
        }
    })
}

fn wants_events(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT).is_some_and(|accept| accept == live::MEDIA_TYPE)
}

pub(crate) fn with_cookies(
    cookies: impl IntoIterator<Item = HeaderValue>,
    response: Response,
) -> Response {
    let set = cookies.into_iter().map(|cookie| (header::SET_COOKIE, cookie));
    (AppendHeaders(set), response).into_response()
}

pub(crate) fn page(visit: &Visit, page: &Page) -> Response {
    document(page.status, layout::document(Some(visit), None, page))
}

pub(crate) fn redirect(address: &Address) -> Response {
    (StatusCode::SEE_OTHER, [(header::LOCATION, address.to_string())]).into_response()
}

fn document(status: StatusCode, markup: maud::Html) -> Response {
    (status, [(header::CONTENT_TYPE, "text/html; charset=utf-8")], markup.into_string())
        .into_response()
}
