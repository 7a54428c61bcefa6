//! Decides which requests the console answers, by client address, host name and origin.

use std::net::{IpAddr, Ipv4Addr};

use http::uri::Authority;
use http::{HeaderMap, StatusCode, header};
use thalweg_telemetry::ops::Client;

use crate::Options;
use crate::problem::Problem;
use crate::route::Address;

/// Whether this connection may see the console, and if so whether it must authenticate first.
pub(crate) fn needs_identity(
    options: Options,
    host_names: &[String],
    client: &Client,
    headers: &HeaderMap,
) -> Result<bool, Problem> {
    let is_near = |address: IpAddr| options.trusts_network || address.to_canonical().is_loopback();
    let is_near_peer = client.connected.peer.is_some_and(|peer| is_near(peer.ip()));
    // Another site could point its own name at this address, and then read the pages as its own.
    // The name also reveals a browser that has come from elsewhere through a proxy on this machine.
    let is_near_host = host(headers).is_some_and(|named| match address_of(named.host()) {
        Some(address) => is_near(address),
        None => {
            options.trusts_network
                && host_names.iter().any(|own| own.eq_ignore_ascii_case(named.host()))
        }
    });
    match (options.has_tls, client.is_encrypted) {
        (true, true) => Ok(options.needs_identity || !is_near_peer || !is_near_host),
        (true, false) => {
            Err(forbidden("this address uses TLS", "Put https:// in front of the address."))
        }
        (false, _) if is_near_peer && is_near_host => Ok(options.needs_identity),
        (false, _) => Err(forbidden(
            "the console serves other machines and host names only with TLS and users",
            "Open it as localhost on the gateway's machine, or set operations.protocol to SASL_SSL.",
        )),
    }
}

/// A change must come from a page of this console. The form's token alone would not do: sites on other ports of a host share its cookies.
pub(crate) fn check_origin(headers: &HeaderMap) -> Result<(), Problem> {
    let is_own = match (text(headers, "sec-fetch-site"), text(headers, header::ORIGIN.as_str())) {
        (Some(site), _) => site == "same-origin",
        (None, Some(origin)) => {
            origin.split_once("://").is_some_and(|(_, host)| Some(host) == text(headers, "host"))
        }
        (None, None) => true,
    };
    if is_own {
        Ok(())
    } else {
        Err(forbidden(
            "another site has sent this form",
            "Nothing was changed. Use the console's own pages.",
        ))
    }
}

/// The page that the browser comes from, if it is one of this console.
pub(crate) fn referrer(headers: &HeaderMap) -> Option<Address> {
    let (_, rest) = text(headers, header::REFERER.as_str())?.split_once("://")?;
    Address::parse(rest.strip_prefix(text(headers, "host")?)?)
}

/// What the browser has asked for.
fn host(headers: &HeaderMap) -> Option<Authority> {
    text(headers, "host")?.parse().ok()
}

/// `None` for any name but `localhost`.
fn address_of(host: &str) -> Option<IpAddr> {
    match host {
        host if host.eq_ignore_ascii_case("localhost") => Some(Ipv4Addr::LOCALHOST.into()),
        host => host.trim_matches(['[', ']']).parse().ok(),
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn forbidden(what: &str, advice: &'static str) -> Problem {
    Problem::new(StatusCode::FORBIDDEN, what, advice)
}

#[cfg(test)]
mod tests {
    use thalweg_types::Caller;

    use super::*;

    fn headers(all: &[(&'static str, &str)]) -> HeaderMap {
        all.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    /// `None`: refused.
    fn admit(options: Options, peer: &str, host: &str) -> Option<bool> {
        let connected = Caller::anonymous("http", Some(peer.parse().unwrap())).into();
        let (is_encrypted, memory) = (options.has_tls, thalweg_login::Taken::default());
        let client = Client { connected, is_encrypted, session: None, memory };
        needs_identity(options, &["own.example".to_owned()], &client, &headers(&[("host", host)]))
            .ok()
    }

    #[test]
    fn another_machine_needs_tls_and_an_identity() {
        let plain = Options::default();
        assert_eq!(admit(plain, "127.0.0.1:1", "localhost:8080"), Some(false));
        assert_eq!(admit(plain, "[::1]:1", "[::1]:8080"), Some(false));
        assert_eq!(admit(plain, "192.0.2.1:1", "localhost:8080"), None);
        assert_eq!(
            admit(Options { needs_identity: true, ..plain }, "192.0.2.1:1", "192.0.2.2"),
            None
        );
        assert_eq!(admit(plain, "127.0.0.1:1", "192.0.2.2:8080"), None, "through a proxy");
        let tls = Options { has_tls: true, ..plain };
        assert_eq!(admit(tls, "192.0.2.1:1", "log.example"), Some(true));
        assert_eq!(admit(tls, "127.0.0.1:1", "log.example"), Some(true));
        assert_eq!(admit(tls, "127.0.0.1:1", "localhost"), Some(false));
    }

    #[test]
    fn a_trusted_network_still_needs_what_clients_need() {
        let trusted = Options { trusts_network: true, ..Options::default() };
        assert_eq!(admit(trusted, "192.0.2.1:1", "127.0.0.1:8080"), Some(false));
        let with_users = Options { needs_identity: true, ..trusted };
        assert_eq!(admit(with_users, "192.0.2.1:1", "127.0.0.1:8080"), Some(true));
    }

    #[test]
    fn only_a_trusted_network_may_use_the_advertised_name() {
        let trusted = Options { trusts_network: true, ..Options::default() };
        assert_eq!(admit(trusted, "192.0.2.1:1", "Own.Example:8080"), Some(false));
        assert_eq!(admit(trusted, "192.0.2.1:1", "own.example.site.example"), None);
        assert_eq!(admit(Options::default(), "127.0.0.1:1", "own.example"), None);
    }

    #[test]
    fn a_name_that_another_site_controls_is_refused() {
        for host in ["site.example:8080", "localhost.site.example", "127.0.0.1.site.example", ""] {
            assert_eq!(admit(Options::default(), "127.0.0.1:1", host), None, "{host}");
        }
    }

    #[test]
    fn a_form_from_another_origin_is_refused() {
        let check = |name, value| {
            check_origin(&headers(&[("host", "localhost:8080"), (name, value)])).is_ok()
        };
        assert!(check("sec-fetch-site", "same-origin") && check("origin", "http://localhost:8080"));
        assert!(!check("sec-fetch-site", "same-site") && !check("sec-fetch-site", "cross-site"));
        assert!(!check("origin", "http://localhost:3000") && !check("origin", "null"));
    }
}
