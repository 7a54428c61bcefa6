//! Decides which requests the console and the HTTP API answer, by client address, host name and origin.
//!
//! Both are on one port, where a browser brings the same certificate or password to either. So they share these rules.

use std::net::IpAddr;

use axum::http::HeaderMap;
use axum::http::uri::Authority;

use super::Client;

/// Nobody can register a public name with one of these endings, or one without a dot.
const PRIVATE_ENDINGS: [&str; 4] = [".local", ".internal", ".svc", ".localhost"];

/// Who may connect.
#[derive(Debug, Clone, Default)]
pub struct Guard {
    /// The HTTP listener uses TLS.
    pub has_tls: bool,
    /// Clients of this process must authenticate.
    pub needs_identity: bool,
    /// The operator has accepted open listeners, so other machines are trusted like this one.
    pub trusts_network: bool,
    /// The names under which a trusted network reaches this process.
    pub host_names: Vec<String>,
    /// `None` for the console.
    pub programs: Option<Programs>,
}

/// What the HTTP API allows beyond the console, because its clients are programs and it reads no cookie. Besides these, it accepts private
/// host names on a trusted network, and any host name from a client that must authenticate.
#[derive(Debug, Clone, Default)]
pub struct Programs {
    /// Other machines may connect without TLS.
    pub serves_network_in_cleartext: bool,
    /// The web sites whose pages may call it.
    pub origins: Vec<String>,
}

/// Why a request without TLS is not answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unwelcome {
    ListenerHasTls,
    OtherMachine,
    OtherHostName,
}

impl Guard {
    /// Whether this request may be answered, and if so whether its client must authenticate first.
    pub fn admit(&self, client: &Client, headers: &HeaderMap) -> Result<bool, Unwelcome> {
        let is_local = client.connected.peer.is_some_and(|peer| is_loopback(peer.ip()));
        let is_trusted = (is_local || self.trusts_network) && self.is_trusted_host(headers);
        let (serves_network, takes_any_name) = match &self.programs {
            Some(programs) => (programs.serves_network_in_cleartext, self.needs_identity),
            None => (self.trusts_network, false),
        };
        match client.is_encrypted {
            false if self.has_tls => Err(Unwelcome::ListenerHasTls),
            false if !is_local && !serves_network => Err(Unwelcome::OtherMachine),
            false if !is_trusted && !takes_any_name => Err(Unwelcome::OtherHostName),
            _ => Ok(self.needs_identity || !is_trusted),
        }
    }

    /// Whether the request comes from a page of this listener or of a named origin, or not from a browser at all.
    pub fn allows_sender(&self, headers: &HeaderMap) -> bool {
        match (text(headers, "origin"), text(headers, "sec-fetch-site")) {
            (Some(origin), _) if self.is_named(origin) => true,
            (_, Some(site)) => site == "same-origin",
            (Some(origin), None) => origin
                .split_once("://")
                .is_some_and(|(_, host)| Some(host) == text(headers, "host")),
            (None, None) => true,
        }
    }

    /// Whether it is one of [`Programs::origins`].
    pub fn is_named(&self, origin: &str) -> bool {
        self.programs.iter().flat_map(|it| &it.origins).any(|named| {
            let named = named.trim_end_matches('/').to_ascii_lowercase();
            // A browser leaves the scheme's own port out.
            let own_port = if named.starts_with("https:") { ":443" } else { ":80" };
            named.strip_suffix(own_port).unwrap_or(&named).eq_ignore_ascii_case(origin)
        })
    }

    /// Another site could point its own name at this address, and its pages would then count as our own. The name also reveals a client that has
    /// come from elsewhere through a proxy on this machine.
    fn is_trusted_host(&self, headers: &HeaderMap) -> bool {
        let named = text(headers, "host").unwrap_or_default();
        let Ok(authority) = named.parse::<Authority>() else { return false };
        let host = authority.host().trim_matches(['[', ']']).to_ascii_lowercase();
        let is_private =
            !host.contains('.') || PRIVATE_ENDINGS.iter().any(|end| host.ends_with(end));
        let is_known = self.host_names.iter().any(|own| own.eq_ignore_ascii_case(&host))
            || (is_private && self.programs.is_some());
        match host.parse() {
            Ok(address) => self.trusts_network || is_loopback(address),
            Err(_) if host == "localhost" || (self.trusts_network && is_known) => true,
            Err(_) => ["http", "https"].iter().any(|it| self.is_named(&format!("{it}://{named}"))),
        }
    }
}

fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

/// A value that is not text still counts as sent.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use thalweg_types::Caller;

    use super::*;

    const HERE: &str = "127.0.0.1:1";
    const THERE: &str = "192.0.2.1:1";

    fn headers(all: &[(&'static str, &str)]) -> HeaderMap {
        all.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    fn console() -> Guard {
        Guard { host_names: vec!["own.example".to_owned()], ..Guard::default() }
    }

    fn api() -> Guard {
        Guard { programs: Some(Programs::default()), ..console() }
    }

    /// Whether the client must authenticate, or `None` if it is refused.
    fn admit(guard: &Guard, peer: &str, host: &str) -> Option<bool> {
        let connected = Caller::anonymous("http", Some(peer.parse().unwrap())).into();
        let (is_encrypted, memory) = (guard.has_tls, thalweg_login::Taken::default());
        let client = Client { connected, is_encrypted, session: None, memory };
        guard.admit(&client, &headers(&[("host", host)])).ok()
    }

    #[test]
    fn another_machine_needs_tls_and_an_identity() {
        for plain in [console(), api()] {
            assert_eq!(admit(&plain, HERE, "localhost:8080"), Some(false));
            assert_eq!(admit(&plain, "[::1]:1", "[::1]:8080"), Some(false));
            assert_eq!(admit(&plain, THERE, "localhost:8080"), None);
            assert_eq!(admit(&plain, HERE, "192.0.2.2:8080"), None, "through a proxy");
            let with_users = Guard { needs_identity: true, ..plain.clone() };
            assert_eq!(admit(&with_users, HERE, "localhost"), Some(true));
            assert_eq!(admit(&with_users, THERE, "192.0.2.2"), None);
            let tls = Guard { has_tls: true, ..plain };
            assert_eq!(admit(&tls, THERE, "log.example"), Some(true));
            assert_eq!(admit(&tls, HERE, "log.example"), Some(true));
            assert_eq!(admit(&tls, HERE, "localhost"), Some(false));
        }
    }

    #[test]
    fn a_trusted_network_still_needs_what_clients_need() {
        let trusted = Guard { trusts_network: true, ..console() };
        assert_eq!(admit(&trusted, THERE, "127.0.0.1:8080"), Some(false));
        let with_users = Guard { needs_identity: true, ..trusted };
        assert_eq!(admit(&with_users, THERE, "127.0.0.1:8080"), Some(true));
        let beside_grpc_with_tls = Guard { trusts_network: true, ..api() };
        assert_eq!(admit(&beside_grpc_with_tls, THERE, "192.0.2.2"), None);
    }

    #[test]
    fn only_a_trusted_network_may_use_the_advertised_name() {
        let trusted = Guard { trusts_network: true, ..console() };
        assert_eq!(admit(&trusted, THERE, "Own.Example:8080"), Some(false));
        assert_eq!(admit(&trusted, THERE, "own.example.site.example"), None);
        assert_eq!(admit(&console(), HERE, "own.example"), None);
    }

    #[test]
    fn without_users_a_name_that_another_site_could_control_is_refused() {
        let origins = vec!["http://log.example:8080/".to_owned()];
        let programs = Some(Programs { serves_network_in_cleartext: true, origins });
        let open_console = Guard { trusts_network: true, ..console() };
        let open = Guard { programs, ..open_console.clone() };
        assert_eq!(admit(&open, THERE, "192.0.2.2:8080"), Some(false));
        assert_eq!(admit(&open, THERE, "Own.example:8080"), Some(false));
        for host in ["edge:8080", "thalweg.default.svc", "LOG.example:8080"] {
            assert_eq!(admit(&open, THERE, host), Some(false), "{host}");
            assert_eq!(admit(&open_console, THERE, host), None, "{host}");
        }
        for host in ["site.example:8080", "localhost.site.example", "127.0.0.1.site.example", ""] {
            assert_eq!(admit(&open, THERE, host), None, "{host}");
            assert_eq!([console(), api()].map(|it| admit(&it, HERE, host)), [None; 2], "{host}");
        }
    }

    #[test]
    fn with_users_only_a_program_may_use_any_name_without_tls() {
        let with_users = |guard| Guard { needs_identity: true, ..guard };
        assert_eq!(admit(&with_users(api()), HERE, "site.example"), Some(true));
        assert_eq!(admit(&with_users(console()), HERE, "site.example"), None);
    }

    #[test]
    fn a_request_from_another_origin_is_refused() {
        let check = |name, value| {
            console().allows_sender(&headers(&[("host", "localhost:8080"), (name, value)]))
        };
        assert!(check("sec-fetch-site", "same-origin") && check("origin", "http://localhost:8080"));
        assert!(!check("sec-fetch-site", "same-site") && !check("sec-fetch-site", "cross-site"));
        assert!(!check("origin", "http://localhost:3000") && !check("origin", "null"));
    }
}
