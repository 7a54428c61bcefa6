//! How many handshakes may be unfinished, so that clients that never finish one cannot take all connections.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;

/// Unfinished handshakes get this part of all connections, and one address this part of that.
const SHARE_DIVISOR: usize = 4;

/// Clones share the count.
#[derive(Debug, Clone)]
pub struct Handshakes {
    total_max: usize,
    per_ip_max: usize,
    unfinished: Arc<Mutex<Unfinished>>,
}

#[derive(Debug, Default)]
struct Unfinished {
    total: usize,
    /// An address without any is not in it.
    by_ip: HashMap<Option<IpAddr>, usize>,
}

/// Counts one handshake for as long as it lives.
#[derive(Debug)]
pub struct Handshake {
    all: Handshakes,
    ip: Option<IpAddr>,
}

impl Handshakes {
    /// A quarter of `connections_max` may be unfinished.
    pub fn new(connections_max: usize) -> Self {
        Self::at_most(connections_max.div_ceil(SHARE_DIVISOR))
    }

    /// One address may have a quarter of `total_max`.
    pub fn at_most(total_max: usize) -> Self {
        Self {
            total_max,
            per_ip_max: total_max.div_ceil(SHARE_DIVISOR),
            unfinished: Arc::default(),
        }
    }

    /// `None` at a limit.
    pub fn begin(&self, ip: Option<IpAddr>) -> Option<Handshake> {
        let ip = ip.map(origin);
        let mut unfinished = self.unfinished.lock();
        let of_ip = unfinished.by_ip.get(&ip).copied().unwrap_or_default();
        if unfinished.total >= self.total_max || of_ip >= self.per_ip_max {
            return None;
        }
        unfinished.total += 1;
        unfinished.by_ip.insert(ip, of_ip + 1);
        Some(Handshake { all: self.clone(), ip })
    }
}

/// An IPv4 address, also when it is mapped to IPv6, or an IPv6 network of 64 bits: one machine can use all addresses of that.
fn origin(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        ip @ IpAddr::V4(_) => ip,
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        let mut unfinished = self.all.unfinished.lock();
        unfinished.total -= 1;
        if let Some(count) = unfinished.by_ip.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                unfinished.by_ip.remove(&self.ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_get_a_quarter_of_the_connections_and_an_address_a_quarter_of_that() {
        let handshakes = Handshakes::new(32);
        let begin = |host: u8| handshakes.begin(Some(IpAddr::from([10, 0, 0, host])));
        let mut begun: Vec<_> = (0..5).filter_map(|_| begin(0)).collect();
        assert_eq!(begun.len(), 2);
        assert!(handshakes.begin("::ffff:10.0.0.0".parse().ok()).is_none());
        begun.extend((1..20).filter_map(begin));
        assert_eq!(begun.len(), 8);
        drop(begun);
        let unfinished = handshakes.unfinished.lock();
        assert_eq!((unfinished.total, unfinished.by_ip.len()), (0, 0));
    }

    #[test]
    fn an_ipv6_network_counts_as_one_address() {
        let handshakes = Handshakes::at_most(4);
        let begin = |ip: &str| handshakes.begin(Some(ip.parse().unwrap()));
        let _first = begin("2001:db8:0:1::1").unwrap();
        assert!(begin("2001:db8:0:1:ffff::2").is_none());
        assert!(begin("2001:db8:0:2::1").is_some());
    }
}
