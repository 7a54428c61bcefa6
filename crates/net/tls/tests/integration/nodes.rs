//! Nodes among themselves: roles, renewal, clocks that differ, and the end of trust.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use thalweg_tls::{
    Authority, ConnectError, FileError, Node, NodeAcceptor, NodeFiles, NodeStream, Role, Usage,
    labelled_root,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::Instant;

use crate::{DAY, Folder, seconds};

type Stream = NodeStream<DuplexStream>;

/// A folder with `nodes.pem` and each role's root.
struct Cluster {
    folder: Folder,
    roots: Vec<(Role, Authority)>,
}

/// Seconds by which a node's clock is ahead.
#[derive(Clone, Default)]
struct Ahead(Arc<AtomicI64>);

impl Cluster {
    fn new() -> Self {
        let root = |role: Role| Authority::new(role.name(), seconds(-99 * DAY, 99 * DAY));
        let roots = Role::ALL.map(|role| (role, root(role).expect("a root"))).into();
        let cluster = Self { folder: Folder::new(), roots };
        for (role, root) in &cluster.roots {
            cluster.folder.write(&format!("{role}.pem"), root.root().together());
        }
        cluster.folder.write("nodes.pem", cluster.roots_text());
        cluster
    }

    fn roots_text(&self) -> String {
        self.roots
            .iter()
            .map(|(role, root)| labelled_root(*role, &root.root().certificate))
            .collect()
    }

    fn root(&self, wanted: Role) -> &Authority {
        &self.roots.iter().find(|(role, _)| *role == wanted).expect("each role has one").1
    }

    fn files(&self, name: &str) -> NodeFiles {
        let own = self.folder.path(&format!("{name}.pem"));
        let roots = self.folder.path("nodes.pem");
        NodeFiles { roots, certificate: own.clone(), key: own, kept_key: None }
    }

    fn node(&self, role: Role) -> Arc<Node> {
        Node::load(role, self.files(role.name())).expect("usable files")
    }

    fn node_ahead(&self, role: Role, ahead: &Ahead) -> Arc<Node> {
        let ahead = ahead.clone();
        let clock =
            move || Timestamp::now() + SignedDuration::from_secs(ahead.0.load(Ordering::Relaxed));
        Node::load_with_clock(role, self.files(role.name()), clock).expect("usable files")
    }
}

impl Ahead {
    fn days(&self, days: i64) -> &Self {
        self.0.store(days * DAY, Ordering::Relaxed);
        self
    }
}

/// The caller's end and the server's.
async fn connect(caller: &Node, server: &Arc<Node>) -> Result<(Stream, Stream), ConnectError> {
    connect_as(caller, server, server.identity().role).await
}

async fn connect_as(
    caller: &Node,
    server: &Arc<Node>,
    wanted: Role,
) -> Result<(Stream, Stream), ConnectError> {
    let (near, far) = duplex(64 * 1024);
    let acceptor = NodeAcceptor::new(Arc::clone(server), 16);
    let (connected, accepted) =
        tokio::join!(Box::pin(caller.connect(wanted, near)), Box::pin(acceptor.accept(far, None)));
    Ok((connected?, accepted.expect("the caller heard that it is accepted")))
}

fn refusal(loaded: Result<Arc<Node>, FileError>) -> String {
    loaded.expect_err("the files must be refused").to_string()
}

#[tokio::test]
async fn each_side_learns_the_others_role_and_processes_of_one_role_differ() {
    let cluster = Cluster::new();
    let (gateway, broker) = (cluster.node(Role::Gateway), cluster.node(Role::Broker));
    let (mut near, mut far) = connect(&gateway, &broker).await.unwrap();
    assert_eq!((near.peer(), far.peer()), (broker.identity(), gateway.identity()));
    assert_eq!((near.peer().role, far.peer().role), (Role::Broker, Role::Gateway));
    assert_ne!(cluster.node(Role::Broker).identity(), broker.identity());
    near.write_u8(7).await.unwrap();
    assert_eq!(far.read_u8().await.unwrap(), 7);

    let refused = connect_as(&broker, &gateway, Role::Controller).await.unwrap_err();
    assert_eq!(refused.to_string(), "the node at this address is a gateway, not a controller");
}

#[tokio::test]
async fn another_clusters_node_is_refused_in_both_directions() {
    let (ours, theirs) = (Cluster::new(), Cluster::new());
    // It trusts our roots, so only our side can refuse.
    theirs.folder.write("nodes.pem", theirs.roots_text() + &ours.roots_text());
    let (ours, theirs) = (ours.node(Role::Broker), theirs.node(Role::Broker));
    assert!(matches!(connect(&theirs, &ours).await, Err(ConnectError::CertificateRejected(_))));
    assert!(matches!(connect(&ours, &theirs).await, Err(ConnectError::Untrusted)));
    assert_eq!(ours.figures().handshakes_failed, 1);
}

#[test]
fn a_kept_key_makes_a_restart_the_same_node_and_is_never_replaced() {
    let cluster = Cluster::new();
    let kept = cluster.folder.path("data/logs/node.key");
    let load = || {
        Node::load(
            Role::Broker,
            NodeFiles { kept_key: Some(kept.clone()), ..cluster.files("broker") },
        )
    };
    assert_eq!(load().unwrap().identity(), load().unwrap().identity());
    assert_eq!(fs::metadata(&kept).unwrap().permissions().mode() & 0o777, 0o600);
    fs::write(&kept, "").unwrap();
    assert!(refusal(load()).ends_with("node.key: the file is empty"));
}

#[tokio::test]
async fn clocks_may_differ_by_six_days() {
    let cluster = Cluster::new();
    let controller = cluster.node(Role::Controller);
    for (days, is_accepted) in [(-8, false), (-6, true), (6, true), (8, false)] {
        let broker = cluster.node_ahead(Role::Broker, Ahead::default().days(days));
        assert_eq!(connect(&broker, &controller).await.is_ok(), is_accepted, "{days}");
        assert_eq!(connect(&controller, &broker).await.is_ok(), is_accepted, "{days}");
    }
}

#[tokio::test]
async fn a_node_renews_its_certificate_even_with_damaged_files_and_after_its_clock_was_set_back() {
    let (cluster, ahead) = (Cluster::new(), Ahead::default());
    let [broker, idle] = [(); 2].map(|()| cluster.node_ahead(Role::Broker, &ahead));
    let (controller, identity) = (cluster.node_ahead(Role::Controller, &ahead), broker.identity());
    cluster.folder.write("broker.pem", "damaged");
    for day in (1..=20).chain([0]) {
        ahead.days(day);
        broker.reload();
        controller.reload();
        assert_eq!(connect(&broker, &controller).await.unwrap().1.peer(), identity, "day {day}");
        let unrenewed = connect(&idle, &controller).await;
        assert!(day == 7 || unrenewed.is_ok() == (day < 7), "day {day}");
    }
    assert!(broker.figures().is_reload_failing);
}

#[tokio::test(start_paused = true)]
async fn a_connection_ends_when_the_peers_certificate_expires() {
    let (cluster, begun) = (Cluster::new(), (Timestamp::now(), Instant::now()));
    let clock = move || begun.0 + begun.1.elapsed();
    let [broker, controller] = [Role::Broker, Role::Controller]
        .map(|role| Node::load_with_clock(role, cluster.files(role.name()), clock).unwrap());
    let (_near, mut far) = connect(&broker, &controller).await.unwrap();
    assert_eq!(far.read_u8().await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert_eq!((begun.1.elapsed() + Duration::from_secs(2)).as_secs() / 3600, 7 * 24);
    assert!(far.write_u8(1).await.is_err());
}

#[tokio::test]
async fn a_root_is_replaced_while_nodes_run_and_its_removal_ends_their_connections() {
    let cluster = Cluster::new();
    let (broker, controller) = (cluster.node(Role::Broker), cluster.node(Role::Controller));
    let (mut old_near, mut old_far) = connect(&broker, &controller).await.unwrap();
    let successor = Authority::new("successor", seconds(-DAY, 999 * DAY)).unwrap();
    let listed = labelled_root(Role::Broker, &successor.root().certificate);

    // Too early: other nodes with the same roots would refuse it.
    cluster.folder.write("broker.pem", successor.root().together());
    broker.reload();
    assert!(broker.figures().is_reload_failing);
    connect(&broker, &controller).await.unwrap();

    cluster.folder.write("nodes.pem", cluster.roots_text() + &listed);
    controller.reload();
    broker.reload();
    assert_eq!(broker.figures().expires_at.as_second(), successor.expires_at().as_second());
    let (mut new_near, mut new_far) = connect(&broker, &controller).await.unwrap();
    assert_eq!(new_far.peer(), old_far.peer());
    old_near.write_u8(1).await.unwrap();
    assert_eq!(old_far.read_u8().await.unwrap(), 1);

    let kept = labelled_root(Role::Controller, &cluster.root(Role::Controller).root().certificate);
    cluster.folder.write("nodes.pem", kept + &listed);
    controller.reload();
    assert_eq!(old_far.read_u8().await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    new_near.write_u8(2).await.unwrap();
    assert_eq!(new_far.read_u8().await.unwrap(), 2);
}

#[test]
fn an_operators_certificate_is_known_by_its_names_whatever_its_key() {
    let cluster = Cluster::new();
    let install = |name: &str, days: i64| {
        let own = cluster.root(Role::Broker).issue(name, Usage::Node, seconds(-DAY, days * DAY));
        cluster.folder.write("own.pem", own.unwrap().together());
    };
    install("broker-1", 10);
    let node = Node::load(Role::Broker, cluster.files("own")).unwrap();
    let first = node.figures().expires_at;
    install("broker-1", 20);
    node.reload();
    assert!(node.figures().expires_at > first && !node.figures().is_reload_failing);
    assert_eq!(Node::load(Role::Broker, cluster.files("own")).unwrap().identity(), node.identity());

    install("broker-2", 30);
    node.reload();
    assert!(node.figures().is_reload_failing);
    assert_ne!(Node::load(Role::Broker, cluster.files("own")).unwrap().identity(), node.identity());
}

#[test]
fn files_that_other_nodes_would_refuse_stop_the_start_with_their_cause() {
    let cluster = Cluster::new();
    let load = |name: &str| refusal(Node::load(Role::Broker, cluster.files(name)));
    assert!(load("gateway").ends_with("is for a gateway, but this node is a broker"));
    cluster.folder.write("foreign.pem", cluster.folder.authority.root().together());
    assert!(load("foreign").ends_with("none of them has signed it"));
    let client = cluster.root(Role::Broker).issue("alice", Usage::Client, seconds(-DAY, DAY));
    cluster.folder.write("client.pem", client.unwrap().together());
    assert!(load("client").contains("do not accept this certificate"));

    let broker = &cluster.root(Role::Broker).root().certificate;
    cluster.folder.write("nodes.pem", cluster.roots_text() + &labelled_root(Role::Gateway, broker));
    assert!(load("broker").ends_with("the CAs of several roles have signed it"));
    cluster.folder.write("nodes.pem", cluster.roots_text() + broker);
    assert!(load("broker").contains("certificate 5 has no line before it that names its role"));
}

#[test]
fn roots_are_read_as_people_save_them() {
    let cluster = Cluster::new();
    let text = format!("\u{feff}{}", cluster.roots_text().replace("role: ", "# Role:  "));
    let text = text.replace("\n-----BEGIN", "\n\n-----BEGIN").replace('\n', "\r\n");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [text.into_bytes(), utf16] {
        cluster.folder.write("nodes.pem", content);
        assert_eq!(Role::ALL.map(|role| cluster.node(role).identity().role), Role::ALL);
    }
}
