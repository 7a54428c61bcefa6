//! Requests that a browser makes for another site.
//!
//! A browser sends some of them without asking first, and adds a certificate or a password that it remembers. So a site that is not named is
//! refused, and not merely kept from reading the response.

use axum::response::{IntoResponse, Response};
use http::request::Parts as Head;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use thalweg_telemetry::ops::Guard;

use crate::media::text;
use crate::problem::Problem;

const EXPOSED: &str = "etag, thalweg-next, thalweg-warning, thalweg-error, thalweg-retriable";

pub(crate) fn check_site(guard: &Guard, head: &Head) -> Result<(), Problem> {
    let of = |name| text(&head.headers, name);
    let is_link = head.method == Method::GET && of("sec-fetch-mode") == Some("navigate");
    let is_by_person = of("sec-fetch-site").is_some_and(|site| site == "none" || is_link);
    if is_by_person || guard.allows_sender(&head.headers) {
        Ok(())
    } else {
        Err(Problem::forbidden(
            "a page of another site has sent this request; to allow that, add its origin to \
             gateway.http.origins",
        ))
    }
}

/// For a site that [`check_site`] has let through.
pub(crate) fn preflight(request: &HeaderMap) -> Response {
    let fixed = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, PUT, DELETE"),
        (header::ACCESS_CONTROL_MAX_AGE, "600"),
    ];
    let asked = request.get(header::ACCESS_CONTROL_REQUEST_HEADERS);
    let allowed = asked.map(|names| [(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone())]);
    (StatusCode::NO_CONTENT, fixed, allowed, ()).into_response()
}

/// Lets a named site read the response.
pub(crate) fn allow(guard: &Guard, request: &HeaderMap, response: &mut HeaderMap) {
    let is_allowed = |origin: &&HeaderValue| origin.to_str().is_ok_and(|it| guard.is_named(it));
    if let Some(origin) = request.get(header::ORIGIN).filter(is_allowed) {
        response.extend([
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone()),
            (header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true")),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED)),
        ]);
    }
}
