//! The host that is advertised to clients when none is configured.

use std::net::SocketAddr;

use crate::catalogue::Service;

/// A single address is advertised as it is: `127.0.0.1`, never `localhost`, which some clients resolve to `::1`. A listener on every
/// interface advertises the machine's host name, unless it is a standalone container that only its host can reach.
pub(crate) fn host(listening_on: SocketAddr, service: Service) -> String {
    if listening_on.ip().is_unspecified() {
        let resolver = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        let is_usable =
            |name: &String| service != Service::Standalone || !is_lone_container(name, &resolver);
        host_name().filter(is_usable).unwrap_or_else(|| "127.0.0.1".to_owned())
    } else {
        listening_on.ip().to_string()
    }
}

/// A container is named after its id. That name resolves only in a network with the engine's own name server, and never on the host.
fn is_lone_container(host_name: &str, resolver: &str) -> bool {
    let is_id = host_name.len() == 12 && host_name.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id && !resolver.split_whitespace().any(|word| matches!(word, "127.0.0.11" | "dns.podman"))
}

fn host_name() -> Option<String> {
    let files = ["/proc/sys/kernel/hostname", "/etc/hostname"];
    files
        .iter()
        .filter_map(|path| std::fs::read_to_string(path).ok())
        .chain(std::env::var("HOSTNAME"))
        .map(|name| name.trim().to_owned())
        .find(|name| !name.is_empty() && name != "(none)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_keeps_its_name_where_others_can_resolve_it() {
        assert!(is_lone_container("3f4a9c0b12de", "nameserver 192.0.2.1"));
        assert!(!is_lone_container("3f4a9c0b12de", "nameserver 127.0.0.11\noptions ndots:0"));
        assert!(!is_lone_container("kafka-node-1", "nameserver 192.0.2.1"));
    }

    #[test]
    fn loopback_is_advertised_as_an_address_and_every_interface_as_a_name() {
        assert_eq!(host("127.0.0.1:9092".parse().unwrap(), Service::Broker), "127.0.0.1");
        assert_eq!(host("[::1]:9092".parse().unwrap(), Service::Broker), "::1");
        assert_ne!(host("0.0.0.0:9092".parse().unwrap(), Service::Broker), "0.0.0.0");
        assert!(!host("[::]:9092".parse().unwrap(), Service::Broker).is_empty());
    }
}
