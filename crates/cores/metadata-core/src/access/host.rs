//! The client addresses that an ACL applies to.

use std::net::IpAddr;
use std::str::FromStr;

/// Characters of a wrong host that its error repeats; no valid one is longer.
const SHOWN_CHARS_MAX: usize = 64;

/// `*`, an IP address, or a network in CIDR notation.
///
/// It keeps its spelling, because tools compare the ACLs that they list with those that they created, and Java writes IPv6 addresses in
/// full.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}", self.as_str())]
pub struct Host(Option<(Network, Box<str>)>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Network {
    is_ipv6: bool,
    /// The address without its last `host_bits`.
    leading_bits: u128,
    host_bits: u32,
}

/// Host names are refused: clients are known by address only, so an ACL with a host name would never match.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("host {0:?} is not *, an IP address or a network such as 10.0.0.0/8")]
pub struct InvalidHost(String);

impl Host {
    pub const fn any() -> Self {
        Self(None)
    }

    pub fn is_any(&self) -> bool {
        self.0.is_none()
    }

    /// An IPv4 client of an IPv6 socket counts by its IPv4 address.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.network().is_none_or(|it| it == Network::of(address.to_canonical(), it.host_bits))
    }

    /// Whether both mean the same addresses, however they are spelled.
    pub fn is_same(&self, other: &Self) -> bool {
        self.network() == other.network()
    }

    pub fn as_str(&self) -> &str {
        self.0.as_ref().map_or("*", |(_, text)| text)
    }

    fn network(&self) -> Option<Network> {
        self.0.as_ref().map(|(network, _)| *network)
    }
}

impl Network {
    fn of(address: IpAddr, host_bits: u32) -> Self {
        let bits = match address {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => address.to_bits(),
        };
        let leading_bits = bits.checked_shr(host_bits).unwrap_or(0);
        Self { is_ipv6: address.is_ipv6(), leading_bits, host_bits }
    }

    fn parse(text: &str) -> Option<Self> {
        let (address, length) = match text.split_once('/') {
            Some((address, length)) if length.len() <= 3 => (address, Some(length.parse().ok()?)),
            Some(_) => return None,
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let width: u32 = if address.is_ipv6() { 128 } else { 32 };
        let host_bits = width.checked_sub(length.unwrap_or(width))?;
        Some(Self::of(if host_bits <= 32 { address.to_canonical() } else { address }, host_bits))
    }
}

impl FromStr for Host {
    type Err = InvalidHost;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match Network::parse(text) {
            Some(network) => Ok(Self(Some((network, text.into())))),
            None if text == "*" => Ok(Self::any()),
            None => Err(InvalidHost(text.chars().take(SHOWN_CHARS_MAX).collect())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_contains_the_addresses_of_its_network_and_family() {
        for (host, inside, outside) in [
            ("10.1.2.3", "::ffff:10.1.2.3", "10.1.2.4"),
            ("10.0.0.0/8", "10.255.255.255", "11.0.0.0"),
            ("10.1.2.3/31", "10.1.2.2", "10.1.2.4"),
            ("0.0.0.0/0", "255.255.255.255", "::1"),
            ("::/0", "ffff::", "10.0.0.1"),
            ("0:0:0:0:0:0:0:1", "::1", "0.0.0.1"),
            ("2001:db8::/32", "2001:db8:ffff::1", "2001:db9::"),
            ("::ffff:10.0.0.0/104", "10.9.9.9", "11.0.0.0"),
        ] {
            let parsed: Host = host.parse().unwrap();
            assert!(parsed.contains(inside.parse().unwrap()), "{inside} in {host}");
            assert!(!parsed.contains(outside.parse().unwrap()), "{outside} in {host}");
            assert_eq!(parsed.to_string(), host);
        }
    }

    #[test]
    fn names_and_impossible_networks_are_refused() {
        for text in ["", "localhost", "10.0.0.0/33", "::/129", "10.0.0.0/", "10.*", " 10.0.0.1"] {
            assert_eq!(text.parse::<Host>(), Err(InvalidHost(text.to_owned())));
        }
    }
}
