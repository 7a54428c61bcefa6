//! Words the refusals of the listener's [`Guard`], and tells which page a browser comes from.

use http::{HeaderMap, StatusCode, header};
use thalweg_telemetry::ops::{Client, Guard, Unwelcome};

use crate::problem::Problem;
use crate::route::Address;

/// Whether this connection may see the console, and if so whether it must authenticate first.
pub(crate) fn needs_identity(
    guard: &Guard,
    client: &Client,
    headers: &HeaderMap,
) -> Result<bool, Problem> {
    guard.admit(client, headers).map_err(|unwelcome| match unwelcome {
        Unwelcome::ListenerHasTls => {
            forbidden("this address uses TLS", "Put https:// in front of the address.")
        }
        Unwelcome::OtherMachine | Unwelcome::OtherHostName => forbidden(
            "the console serves other machines and host names only with TLS and users",
            "Open it as localhost on the gateway's machine, or set operations.protocol to SASL_SSL.",
        ),
    })
}

/// A change must come from a page of this console. The form's token alone would not do: sites on other ports of a host share its cookies.
pub(crate) fn check_origin(guard: &Guard, headers: &HeaderMap) -> Result<(), Problem> {
    let advice = "Nothing was changed. Use the console's own pages.";
    guard
        .allows_sender(headers)
        .then_some(())
        .ok_or_else(|| forbidden("another site has sent this form", advice))
}

/// The page that the browser comes from, if it is one of this console.
pub(crate) fn referrer(headers: &HeaderMap) -> Option<Address> {
    let text = |name| headers.get(name)?.to_str().ok();
    let (_, rest) = text(header::REFERER)?.split_once("://")?;
    Address::parse(rest.strip_prefix(text(header::HOST)?)?)
}

fn forbidden(what: &str, advice: &'static str) -> Problem {
    Problem::new(StatusCode::FORBIDDEN, what, advice)
}
