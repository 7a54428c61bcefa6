//! TLS between the nodes of a real cluster: it does all its work, lets in no stranger or impostor, and cannot be locked out for good.

mod impostors;
mod life;
mod setup;
mod strangers;

use std::ops::Range;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use thalweg_rpc::nodes::NodeTls;
use thalweg_rpc::{Dialer, Role};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Finished, Shape, finish};
use thalweg_tls::{Authority, Node, NodeFiles, Usage};
use tokio::runtime::Runtime;
use tonic::transport::Channel;

use super::Secrets;

impl Secrets {
    /// The same shape with TLS required between its nodes.
    fn requiring(&self, shape: Shape) -> Shape {
        shape
            .with("security.internal", "require")
            .with("security.nodes_file", &self.file("nodes.pem"))
            .with("tls.reload_interval_ms", "100")
    }

    /// With a key that is not kept.
    fn node_files(&self, name: &str) -> NodeFiles {
        let (roots, own) = (self.file("nodes.pem").into(), self.file(&format!("{name}.pem")));
        NodeFiles { roots, certificate: own.clone().into(), key: own.into(), kept_key: None }
    }

    /// A new node of this role.
    fn dialer(&self, role: Role) -> Dialer {
        dialer(Node::load(role, self.node_files(role.name())).expect("files from init"))
    }

    /// Writes an operator's certificate for one node to `NAME.pem`, valid from and to so many seconds from now.
    fn issue(&self, role: Role, name: &str, seconds: Range<i64>) -> Timestamp {
        let path = self.node_files(role.name()).certificate;
        let root = Authority::load(&path, &path).expect("a root from init");
        let at = |seconds| Timestamp::now() + SignedDuration::from_secs(seconds);
        let validity = at(seconds.start)..at(seconds.end);
        let issued = root.issue(name, Usage::Node, validity.clone()).expect("a certificate");
        std::fs::write(self.file(&format!("{name}.pem")), issued.together()).expect("our folder");
        validity.end
    }
}

fn dialer(node: Arc<Node>) -> Dialer {
    Dialer::new(Some(NodeTls::required(node)))
}

fn role(party: Party) -> Role {
    match party {
        Party::Controller(_) => Role::Controller,
        Party::Broker(_) => Role::Broker,
        Party::Coordinator(_) => Role::Coordinator,
        Party::Gateway(_) | Party::Clients => Role::Gateway,
    }
}

/// To the internal listener of `party`. Must be called within a runtime.
fn channel(dialer: &Dialer, cluster: &Cluster, party: Party) -> Channel {
    dialer.channel(&cluster.internal(party).to_string(), role(party)).expect("an address")
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}

fn run(cluster: &Cluster, arguments: &str, input: &str) -> Finished {
    let arguments: Vec<_> = arguments.split(' ').collect();
    finish(&mut cluster.command(&arguments), input.as_bytes())
}

fn key_file(cluster: &Cluster, party: Party) -> std::path::PathBuf {
    let folder = if role(party) == Role::Broker { "logs" } else { "metadata" };
    cluster.data_directory(party).join(folder).join("node.key")
}
