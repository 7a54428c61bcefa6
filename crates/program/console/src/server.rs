//! From an HTTP request to a page, and from the page to the response.

use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::{ConnectInfo, Request, State};
use axum::response::{AppendHeaders, IntoResponse, Response};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use subtle::ConstantTimeEq as _;
use thalweg_telemetry::ops::Client;
use thalweg_types::{Caller, Identity, Proof};
use tokio::time::timeout;

use crate::gateway::Gateway;
use crate::html::{Page, layout};
use crate::pages::{self, Changed, download};
use crate::problem::Problem;
use crate::route::{Address, Route};
use crate::session::SessionKey;
use crate::visit::Visit;
use crate::{Shared, admission, cookies, live};

/// The largest form: a record of about 1 MiB that is mostly plain text.
const FORM_BYTES_MAX: usize = 2 << 20;
/// The limit for unauthenticated clients, which may only log in.
const LOGIN_BYTES_MAX: usize = 64 << 10;
const FORM_TIME_MAX: Duration = Duration::from_secs(10);

/// Its parts share one scope, and are served as one file to save requests.
const SCRIPT: &str = concat!(
    include_str!("../assets/script/page.js"),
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
    let asset = ASSETS.iter().find(|(path, ..)| *path == request.uri().path());
    let mut response = match asset {
        Some((_, kind, content)) => ([(header::CONTENT_TYPE, *kind)], *content).into_response(),
        None => respond(shared, &client, request).await.unwrap_or_else(|problem| {
            document(problem.status, layout::document(None, None, &Page::of_problem(&problem)))
        }),
    };
    response
        .headers_mut()
        .extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

async fn respond(
    shared: Arc<Shared>,
    client: &Client,
    request: Request,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let (connected, options) = (&client.connected, shared.options);
    let needs_identity =
        admission::needs_identity(options, &shared.parts.host_names, client, &head.headers)?;
    let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
    let mut address = Address::parse(path).ok_or_else(|| Problem::not_found("no such page"))?;
    let identity = identity(&shared, client, &head.headers).await?;
    let is_login = address.route() == Route::Login;
    if needs_identity && identity.proof == Proof::None && (!is_login || wants_events(&head.headers))
    {
        return Ok(ask_to_log_in(&head, &address));
    }
    if let Some(session) = client.session.as_ref().filter(|_| identity.proof != Proof::None) {
        session.recognise();
    }
    let sent = cookies::token(&head.headers, options);
    let token = sent.map_or_else(cookies::new_token, str::to_owned);
    if head.method == Method::POST {
        admission::check_origin(&head.headers)?;
        let bytes_max = if is_login { LOGIN_BYTES_MAX } else { FORM_BYTES_MAX };
        let form =
            timeout(FORM_TIME_MAX, to_bytes(body, bytes_max)).await.ok().and_then(Result::ok);
        let too_large =
            || Problem::input(format!("the form is incomplete or over {} KiB", bytes_max >> 10));
        address = address.route().address().with_encoded(&form.ok_or_else(too_large)?);
        check_token(&address, &token)?;
    }
    let caller = Arc::new(Caller { identity, ..Caller::clone(connected) });
    let gateway = Gateway::new(&shared.parts, Arc::clone(&caller));
    let new_token = sent.is_none().then(|| cookies::set_token(&token, options));
    let (referrer, is_update) = (admission::referrer(&head.headers), wants_events(&head.headers));
    let visit = Visit { shared, caller, address, token, gateway, referrer, is_update };
    let mut response = dispatch(&head, visit).await?;
    if let Some(cookie) = new_token {
        response.headers_mut().append(header::SET_COOKIE, cookie);
    }
    Ok(response)
}

async fn dispatch(head: &Parts, visit: Visit) -> Result<Response, Problem> {
    let options = visit.shared.options;
    let page = match head.method {
        Method::GET if wants_events(&head.headers) => return live::stream(visit),
        Method::GET if visit.address.route() == Route::Download => {
            return download::records(visit).await;
        }
        Method::GET if visit.address.route() == Route::Bytes => {
            return download::bytes(&visit).await;
        }
        Method::GET | Method::HEAD => pages::show(&visit).await,
        Method::POST => match pages::change(&visit).await {
            Changed::Shown(page) => page,
            Changed::Done(notice, address) => {
                let set = [(header::SET_COOKIE, cookies::set_notice(Some(&notice), options))];
                return Ok((set, redirect(&address)).into_response());
            }
            Changed::Session(session, address) => {
                let set = cookies::set_session(&session, options);
                let set = AppendHeaders(set.map(|cookie| (header::SET_COOKIE, cookie)));
                return Ok((set, redirect(&address)).into_response());
            }
        },
        _ => return Ok(StatusCode::METHOD_NOT_ALLOWED.into_response()),
    };
    let notice = cookies::notice(&head.headers, options);
    let shown = notice.as_ref().map(|_| [(header::SET_COOKIE, cookies::set_notice(None, options))]);
    let markup = layout::document(Some(&visit), notice.as_ref(), &page);
    Ok((shown, document(page.status, markup)).into_response())
}

/// The user of the session, or else of the connection's certificate, or else anonymous.
async fn identity(
    shared: &Shared,
    client: &Client,
    headers: &HeaderMap,
) -> Result<Identity, Problem> {
    match (of_session(shared, client, headers).await, &client.session) {
        (Some(identity), _) => Ok(identity),
        (None, Some(connection)) if client.connected.identity.proof == Proof::Certificate => {
            let caller = connection.caller(&client.connected, None).await.map_err(|failure| {
                Problem::new(
                    StatusCode::FORBIDDEN,
                    failure.to_string(),
                    "Use another certificate, or none.",
                )
            })?;
            Ok(caller.identity.clone())
        }
        (None, _) => Ok(Identity::anonymous()),
    }
}

async fn of_session(shared: &Shared, client: &Client, headers: &HeaderMap) -> Option<Identity> {
    let (parts, session) = (&shared.parts, cookies::session(headers, shared.options));
    let (ticket, end) = SessionKey::of(&parts.feed).open(&session, parts.clock.now())?;
    let identity = parts.authenticator.redeem(&client.connected, &ticket).await.ok()?;
    Some(Identity { end: Some(identity.end.map_or(end, |own| own.min(end))), ..identity })
}

fn check_token(form: &Address, token: &str) -> Result<(), Problem> {
    if bool::from(form.get("token").as_bytes().ct_eq(token.as_bytes())) {
        return Ok(());
    }
    let advice = "Nothing was changed. Allow cookies, reload the page and try again.";
    Err(Problem::new(StatusCode::FORBIDDEN, "the form's token is missing or outdated", advice))
}

fn ask_to_log_in(head: &Parts, address: &Address) -> Response {
    match wants_events(&head.headers) {
        true => StatusCode::FORBIDDEN.into_response(),
        false if head.method == Method::POST => redirect(&Route::Login.address()),
        false => redirect(&Route::Login.address().with("next", address)),
    }
}

fn wants_events(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT).is_some_and(|accept| accept == live::MEDIA_TYPE)
}

fn redirect(address: &Address) -> Response {
    (StatusCode::SEE_OTHER, [(header::LOCATION, address.to_string())]).into_response()
}

fn document(status: StatusCode, markup: maud::Markup) -> Response {
    (status, [(header::CONTENT_TYPE, "text/html; charset=utf-8")], markup.0).into_response()
}
