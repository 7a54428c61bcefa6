//! Words the refusals of the listener's [`Guard`], and answers the browsers of named sites.

pub(crate) mod cors;

use http::HeaderMap;
use thalweg_telemetry::ops::{Client, Guard, Unwelcome};

use crate::problem::Problem;

/// Whether the API may be used over this connection at all, and if so whether the client must authenticate first.
pub(crate) fn needs_identity(
    guard: &Guard,
    client: &Client,
    headers: &HeaderMap,
) -> Result<bool, Problem> {
    guard.admit(client, headers).map_err(|unwelcome| {
        Problem::forbidden(match unwelcome {
            Unwelcome::ListenerHasTls => "this address uses TLS; put https:// in front",
            Unwelcome::OtherMachine => {
                "the HTTP API serves other machines only with TLS and users; set \
                 operations.protocol to SASL_SSL"
            }
            Unwelcome::OtherHostName => {
                "without users, the HTTP API does not answer under this host name; use localhost or \
                 the gateway's IP address, or add the origin to gateway.http.origins"
            }
        })
    })
}
