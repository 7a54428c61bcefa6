//! Modes, roles and the table of permissions, over real sockets.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use jiff::{SignedDuration, Timestamp};
use prost::Message;
use prost_types::FileDescriptorSet;
use tempfile::TempDir;
use thalweg_tls::{Authority, NodeFiles, labelled_root};
use thalweg_types::{ErrorCode, Outcome};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::slices::{self, Slices};
use crate::{Dialer, Error, Routes, Server, ServerHandle, ServerOptions, frames};

const WATCH: &str = "/thalweg.internal.controller.v1.Controller/WatchMetadata";

/// What a server without services answers to a call that it lets through.
const LET_THROUGH: ErrorCode = ErrorCode::UnsupportedVersion;

/// The files of one cluster.
struct Roots(TempDir);

impl Roots {
    fn new() -> Self {
        let (folder, day) = (TempDir::new().unwrap(), SignedDuration::from_hours(24));
        let listed = Role::ALL.map(|role| {
            let validity = Timestamp::now() - day..Timestamp::now() + day;
            let root = Authority::new(role.name(), validity).unwrap();
            std::fs::write(folder.path().join(role.name()), root.root().together()).unwrap();
            labelled_root(role, &root.root().certificate)
        });
        std::fs::write(folder.path().join("nodes"), listed.concat()).unwrap();
        Self(folder)
    }

    fn node(&self, role: Role) -> Arc<Node> {
        let (roots, own) = (self.0.path().join("nodes"), self.0.path().join(role.name()));
        Node::load(role, NodeFiles { roots, certificate: own.clone(), key: own, kept_key: None })
            .unwrap()
    }

    /// Off, migrating and required.
    fn modes(&self, role: Role) -> [Option<NodeTls>; 3] {
        [None, Some(NodeTls::migrating(self.node(role))), Some(NodeTls::required(self.node(role)))]
    }
}

/// Answers a stream of frames with its messages, after one that names the caller's role.
fn serve(nodes: Option<NodeTls>) -> (ServerHandle, String) {
    let routes = Routes::new().with_frames(
        "/thalweg.internal.replication.v1.Replication/Replicate",
        |connection| async move {
            let role = connection.caller().map_or("nobody", |node| node.role.name());
            let (messages, sender) = connection.split::<Bytes>(1 << 24);
            let answers = stream::iter([Ok(Bytes::from(role))]).chain(messages);
            sender.send_all(answers.map_ok(|message| Slices::of(&message))).await;
        },
    );
    let server = Server::new(ServerOptions { nodes, ..ServerOptions::default() });
    let server = server.serve(([127, 0, 0, 1], 0).into(), routes).unwrap();
    let address = server.local_addr().unwrap().to_string();
    (server, address)
}

async fn call(channel: &tonic::transport::Channel, path: &str) -> Error {
    let called = slices::call::<Bytes>(channel.clone(), String::from(path).leak(), &()).await;
    called.expect_err("the server has no services").into()
}

async fn echo(dialer: &Dialer, address: &str, message: &Bytes) -> Result<Vec<Bytes>, Error> {
    let connection = frames::connect(dialer, address, Role::Broker).await?;
    let connection = connection.ok_or_else(|| Error::invalid_request("no frames"))?;
    let (messages, sender) = connection.split::<Bytes>(1 << 24);
    tokio::spawn(sender.send_all(stream::iter([Ok(Slices::of(message))])));
    messages.try_collect().await
}

#[tokio::test]
async fn neighbouring_modes_work_together_and_use_tls_if_both_can() {
    let (roots, message) = (Roots::new(), Bytes::from(vec![7; 300_000]));
    let expected = [
        [Some("nobody"), Some("nobody"), None],
        [Some("nobody"), Some("broker"), Some("broker")],
        [None, Some("broker"), Some("broker")],
    ];
    for (caller, expected) in roots.modes(Role::Broker).into_iter().zip(expected) {
        let dialer = Dialer::new(caller);
        for (server, seen_as) in roots.modes(Role::Broker).into_iter().zip(expected) {
            let (_server, address) = serve(server);
            let called = call(&dialer.channel(&address, Role::Broker).unwrap(), WATCH).await;
            assert_eq!(called.code == LET_THROUGH, seen_as.is_some(), "{called}");
            let echoed = echo(&dialer, &address, &message).await.ok();
            assert!(
                echoed == seen_as.map(|role| vec![role.into(), message.clone()]),
                "{seen_as:?}"
            );
        }
    }
}

#[tokio::test]
async fn plain_connections_are_counted_at_both_ends_while_they_are_open() {
    let roots = Roots::new();
    let migrating = NodeTls::migrating(roots.node(Role::Broker));
    let ((_own, own), (_old, old)) = (serve(Some(migrating.clone())), serve(None));
    let dialer = Dialer::new(Some(migrating.clone()));
    let open = [
        frames::connect(&dialer, &own, Role::Broker).await.unwrap(),
        frames::connect(&dialer, &old, Role::Broker).await.unwrap(),
        frames::connect(&Dialer::default(), &own, Role::Broker).await.unwrap(),
    ];
    assert_eq!(migrating.plain_connections(), 2);
    drop(open);
    let closed = async {
        while migrating.plain_connections() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), closed).await.unwrap();
}

#[tokio::test]
async fn a_wrong_server_is_no_reason_to_dial_plain_and_the_error_says_why() {
    let (ours, theirs) = (Roots::new(), Roots::new());
    let dialer = Dialer::new(Some(NodeTls::migrating(ours.node(Role::Broker))));
    for (server, reason) in [
        (theirs.node(Role::Controller), "not signed by a trusted CA"),
        (ours.node(Role::Gateway), "is a gateway, not a controller"),
    ] {
        let (_server, address) = serve(Some(NodeTls::migrating(server)));
        let error = call(&dialer.channel(&address, Role::Controller).unwrap(), WATCH).await;
        assert!(error.message.contains(reason) && error.outcome == Outcome::NotApplied, "{error}");
    }
}

#[tokio::test]
async fn one_failed_handshake_leaves_no_plain_connection_to_a_node_with_tls() {
    let roots = Roots::new();
    let migrating = || Some(NodeTls::migrating(roots.node(Role::Broker)));
    let ((_new, new), (_old, old)) = (serve(migrating()), serve(None));
    // The first connection is closed, or reaches the node before its restart.
    for mut target in [None, Some(old)] {
        let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, new) = (proxy.local_addr().unwrap().to_string(), new.clone());
        tokio::spawn(async move {
            while let Ok((mut near, _)) = proxy.accept().await {
                let Some(target) = target.replace(new.clone()) else { continue };
                let mut far = TcpStream::connect(target).await.unwrap();
                tokio::spawn(async move { copy_bidirectional(&mut near, &mut far).await });
            }
        });
        let echoed = echo(&Dialer::new(migrating()), &address, &Bytes::new()).await.unwrap();
        assert_eq!(echoed[0], "broker");
    }
}

#[tokio::test]
async fn each_role_gets_through_to_its_methods_and_no_others() {
    let roots = Roots::new();
    let (_server, address) = serve(Some(NodeTls::required(roots.node(Role::Broker))));
    for role in Role::ALL {
        let dialer = Dialer::new(Some(NodeTls::required(roots.node(role))));
        let channel = dialer.channel(&address, Role::Broker).unwrap();
        let unlisted = ("/thalweg.internal.broker.v1.Broker/New".to_owned(), &[][..]);
        for (path, roles) in permissions::rows().chain([unlisted]) {
            let refused = ErrorCode::ClusterAuthorizationFailed;
            let expected = if roles.contains(&role) { LET_THROUGH } else { refused };
            assert_eq!(call(&channel, &path).await.code, expected, "{role} calls {path}");
        }
        let echoed = echo(&dialer, &address, &Bytes::new()).await;
        assert_eq!(echoed.is_ok(), role == Role::Broker, "{role}: {echoed:?}");
    }
}

#[test]
fn the_table_has_a_row_for_every_internal_method_and_no_other() {
    let files = FileDescriptorSet::decode(thalweg_proto::FILE_DESCRIPTOR_SET).unwrap().file;
    let mut defined = BTreeSet::new();
    for file in files.iter().filter(|it| it.package().starts_with("thalweg.internal.")) {
        for service in &file.service {
            let start = format!("/{}.{}/", file.package(), service.name());
            defined.extend(service.method.iter().map(|it| start.clone() + it.name()));
        }
    }
    let listed: BTreeSet<_> = permissions::rows().map(|(path, _)| path).collect();
    assert_eq!(listed.len(), permissions::rows().count(), "a method is listed twice");
    assert_eq!(defined.symmetric_difference(&listed).collect::<Vec<_>>(), Vec::<&String>::new());
}
