//! Where a node listens.

use std::fmt;
use std::sync::Arc;

use crate::settings::{invalid, trim};
use crate::{Error, ErrorKind, Operation};

const DEFAULT_PORT: u16 = 9092;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Address {
    /// A name, or an IP address without brackets.
    pub(crate) host: Arc<str>,
    pub(crate) port: u16,
}

impl Address {
    /// A list of bootstrap servers as people write it: with or without quotes, ports and `PROTOCOL://`.
    pub(crate) fn parse_list(text: &str) -> Result<Vec<Self>, Error> {
        let separates = |c: char| c.is_whitespace() || matches!(c, ',' | '"' | '\'');
        let items = trim(text).split(separates).filter(|item| !item.is_empty());
        let addresses = items.map(Self::parse).collect::<Result<Vec<_>, _>>()?;
        if addresses.is_empty() {
            return Err(invalid("no bootstrap server: expected host:port"));
        }
        Ok(addresses)
    }

    /// An address from a response.
    pub(crate) fn advertised(host: &str, port: i32) -> Result<Self, Error> {
        match u16::try_from(port) {
            Ok(port) if !host.is_empty() => {
                Ok(Self { host: host.trim_matches(['[', ']']).into(), port })
            }
            _ => {
                let message = format!("the cluster advertises the invalid address {host:?}:{port}");
                Err(Error::new(Operation::Metadata, ErrorKind::Protocol, message))
            }
        }
    }

    fn parse(item: &str) -> Result<Self, Error> {
        if item.contains('@') {
            return Err(invalid("a bootstrap server must not contain a user: set sasl.username"));
        }
        let rest = item.split_once("://").map_or(item, |(_, rest)| rest).trim_end_matches('/');
        let (host, port) = match rest.rsplit_once(':') {
            Some((host, port)) if !rest.ends_with(']') => (host, port.parse().ok()),
            _ => (rest, Some(DEFAULT_PORT)),
        };
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(bracketed) => bracketed,
            None if host.contains([':', '/', '[', ']']) => "",
            None => host,
        };
        match port {
            Some(port) if port != 0 && !host.is_empty() => Ok(Self { host: host.into(), port }),
            _ => Err(invalid(format!("bootstrap server {item:?} is not host:port or [IPv6]:port"))),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_people_write_them() {
        let list = Address::parse_list("\u{feff}\"a:1, SSL://b:2/,[::1]:3 c [::2]\"\r\n").unwrap();
        let texts: Vec<_> = list.iter().map(Address::to_string).collect();
        assert_eq!(texts, ["a:1", "b:2", "[::1]:3", "c:9092", "[::2]:9092"]);
    }

    #[test]
    fn malformed_addresses_are_refused() {
        for text in ["", " , ", "a:", ":1", "a:0", "a:65536", "::1", "a/b:1", "me:secret@a:1"] {
            let error = Address::parse_list(text).unwrap_err();
            assert_eq!(error.kind, ErrorKind::InvalidSetting, "{text}");
            assert!(!error.message().contains("secret"));
        }
    }
}
