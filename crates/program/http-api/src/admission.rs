//! Decides which requests the API answers, by client address, host name and origin.

pub(crate) mod cors;

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderMap, header};
use thalweg_telemetry::ops::Client;

use crate::Options;
use crate::media::text;
use crate::problem::Problem;

/// Nobody can register a public name with one of these endings, or one without a dot.
const PRIVATE_ENDINGS: [&str; 4] = [".local", ".internal", ".svc", ".localhost"];

/// Whether the API may be used over this connection at all.
pub(crate) fn check_connection(
    options: &Options,
    client: &Client,
    headers: &HeaderMap,
) -> Result<(), Problem> {
    let reason = if client.is_encrypted {
        return Ok(());
    } else if options.has_tls {
        "this address uses TLS; put https:// in front"
    } else if !is_local(client) && !options.serves_network_in_cleartext {
        "the HTTP API serves other machines only with TLS and users; set \
         operations.protocol to SASL_SSL"
    } else if !options.needs_identity && !is_trusted(options, client, headers) {
        "without users, the HTTP API does not answer under this host name; use localhost or \
         the gateway's IP address, or add the origin to gateway.http.origins"
    } else {
        return Ok(());
    };
    Err(Problem::forbidden(reason))
}

/// Whether the client must authenticate before it is served.
pub(crate) fn needs_identity(options: &Options, client: &Client, headers: &HeaderMap) -> bool {
    options.needs_identity || !is_trusted(options, client, headers)
}

/// Whether both the client's address and the host name that it used are ones that may be served anonymously.
fn is_trusted(options: &Options, client: &Client, headers: &HeaderMap) -> bool {
    (is_local(client) || options.trusts_network) && is_trusted_host(options, headers)
}

fn is_local(client: &Client) -> bool {
    client.connected.peer.is_some_and(|peer| is_loopback(peer.ip()))
}

/// Another site could point its own name at this address, and its pages would then count as our own. The name also reveals a client that has
/// come from elsewhere through a proxy on this machine.
fn is_trusted_host(options: &Options, headers: &HeaderMap) -> bool {
    let named = text(headers, header::HOST.as_str()).unwrap_or_default();
    let Ok(authority) = named.parse::<Authority>() else { return false };
    let host = authority.host().trim_matches(['[', ']']).to_ascii_lowercase();
    let is_private = !host.contains('.') || PRIVATE_ENDINGS.iter().any(|end| host.ends_with(end));
    let is_own = options.host_names.iter().any(|own| own.eq_ignore_ascii_case(&host));
    match host.parse() {
        Ok(address) => options.trusts_network || is_loopback(address),
        Err(_) if host == "localhost" || (options.trusts_network && (is_private || is_own)) => true,
        Err(_) => {
            ["http", "https"].iter().any(|it| cors::is_named(options, &format!("{it}://{named}")))
        }
    }
}

fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use thalweg_types::Caller;

    use super::*;

    const HERE: &str = "127.0.0.1:1";
    const THERE: &str = "192.0.2.1:1";

    /// Whether the client must authenticate, or `None` if it is refused.
    fn admit(options: &Options, peer: &str, host: &str) -> Option<bool> {
        let connected = Caller::anonymous("http", Some(peer.parse().unwrap())).into();
        let (is_encrypted, memory) = (options.has_tls, thalweg_login::Taken::default());
        let client = Client { connected, is_encrypted, session: None, memory };
        let headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
        check_connection(options, &client, &headers).ok()?;
        Some(needs_identity(options, &client, &headers))
    }

    #[test]
    fn another_machine_needs_tls_and_an_identity_unless_grpc_is_open_to_it() {
        let plain = Options::default();
        assert_eq!(admit(&plain, HERE, "localhost:8080"), Some(false));
        assert_eq!(admit(&plain, "[::1]:1", "[::1]:8080"), Some(false));
        assert_eq!(admit(&plain, THERE, "localhost:8080"), None);
        let with_users = Options { needs_identity: true, ..Options::default() };
        assert_eq!(admit(&with_users, HERE, "localhost"), Some(true));
        assert_eq!(admit(&with_users, THERE, "192.0.2.2"), None);
        let tls = Options { has_tls: true, ..Options::default() };
        assert_eq!(admit(&tls, THERE, "log.example"), Some(true));
        assert_eq!(admit(&tls, HERE, "localhost"), Some(false));
        let beside_grpc_with_tls = Options { trusts_network: true, ..Options::default() };
        assert_eq!(admit(&beside_grpc_with_tls, THERE, "192.0.2.2"), None);
    }

    #[test]
    fn without_users_a_name_that_another_site_could_control_is_refused() {
        let open = Options {
            trusts_network: true,
            serves_network_in_cleartext: true,
            host_names: vec!["own.example".to_owned()],
            origins: vec!["http://log.example:8080/".to_owned()],
            ..Options::default()
        };
        for host in ["192.0.2.2:8080", "edge:8080", "thalweg.default.svc", "LOG.example:8080"] {
            assert_eq!(admit(&open, THERE, host), Some(false), "{host}");
        }
        assert_eq!(admit(&open, THERE, "Own.example:8080"), Some(false));
        for host in ["site.example:8080", "localhost.site.example", "127.0.0.1.site.example", ""] {
            assert_eq!(admit(&open, THERE, host), None, "{host}");
            assert_eq!(admit(&Options::default(), HERE, host), None, "{host}");
        }
        assert_eq!(admit(&Options::default(), HERE, "192.0.2.2"), None, "through a proxy");
    }
}
