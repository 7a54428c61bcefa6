//! The steps of "Secure a running cluster" in docs/guides/security.md. The clients of the upgrade stay on their plain listeners throughout.

use std::path::{Path, PathBuf};
use std::process::Command;

use thalweg_proto::internal::raft::v1::IdentifyRequest;
use thalweg_proto::internal::raft::v1::raft_client::RaftClient;

use crate::client::kcat;
use crate::cluster::Cluster;
use crate::load::block_on;
use crate::network::Party;
use crate::process::{Finished, finish};
use crate::wait::wait_until;

/// Its gRPC listener takes logins from the second round on. The other gateway keeps serving anonymous clients.
const ADMINS_GATEWAY: usize = 2;

const PASSWORD: &str = "the-application's-password";

/// A rolling restart.
#[derive(Debug, Clone, Copy)]
pub(super) enum Round {
    Migrate,
    /// Also adds the listeners for logins, and the first user.
    Require,
}

pub(super) struct Securing {
    program: PathBuf,
    secrets: PathBuf,
}

impl Securing {
    pub(super) fn new(program: &Path, folder: &Path) -> Self {
        let secrets = folder.join("secrets");
        let mut init = Command::new(program);
        init.args(["security", "init", "--host=127.0.0.1", "--first-user=admin"]).arg(&secrets);
        finish(&mut init, b"").expect_success();
        Self { program: program.to_owned(), secrets }
    }

    /// For the next start of `party`.
    pub(super) fn configure(&self, cluster: &mut Cluster, party: Party, round: Round) {
        let mut set = |key: &str, value: &str| cluster.set(party, key, value);
        set("security.nodes_file", &self.file("nodes.pem"));
        if let Round::Migrate = round {
            return set("security.internal", "migrate");
        }
        set("security.internal", "require");
        let section = match party {
            Party::Broker(_) => "broker",
            Party::Coordinator(_) => "coordinator",
            Party::Gateway(_) => "gateway",
            _ => return set("security.first_user", &format!("file:{}", self.file("first-user"))),
        };
        set("tls.certificate_file", &self.file("server.pem"));
        set("tls.key_file", &self.file("server.key"));
        set(&format!("{section}.kafka.listeners"), "secure=SASL_SSL://127.0.0.1:0");
        if party == Party::Gateway(ADMINS_GATEWAY) {
            set("gateway.grpc.protocol", "SASL_SSL");
        }
    }

    /// Until no connection is plain, and the quorum knows its voters' certificates.
    pub(super) fn wait_until_migrated(cluster: &Cluster) {
        wait_until("the voters' certificates are recorded", || {
            let mut are_known = false;
            block_on(async {
                let address = cluster.internal(Party::Controller(1)).to_string();
                let mut raft = RaftClient::new(thalweg_rpc::channel(&address).expect("an address"));
                let told = raft.identify(IdentifyRequest {}).await.expect("plain calls still work");
                let peers = told.into_inner().membership.expect("a quorum").peers;
                are_known = peers.iter().all(|peer| !peer.fingerprint.is_empty());
            });
            are_known
        });
        wait_until("no connection between nodes is plain", || {
            let metrics = cluster.parties().into_iter().map(|party| cluster.metrics(party));
            metrics.into_iter().all(|told| told.contains("\nthalweg_node_plain_connections 0\n"))
        });
    }

    /// `served` waits until every anonymous client has been served again.
    pub(super) fn turn_on_rights(&self, cluster: &Cluster, served: impl Fn()) {
        let admin = |arguments: &str, input: &str| self.as_admin(cluster, arguments, input);
        wait_until("the first user can log in", || admin("whoami", "").status.success());
        admin("user add app", PASSWORD).expect_success();
        admin("topic create private", "").expect_success();
        admin("acl mode rehearse", "").expect_success();
        served();
        for rule in [
            "allow app produce --topic private",
            "allow User:ANONYMOUS all --topic *",
            "allow User:ANONYMOUS all --group *",
            "deny User:ANONYMOUS all --topic private",
        ] {
            admin(&format!("acl {rule}"), "").expect_success();
        }
        let anonymous = || finish(&mut cluster.command(&["produce", "private"]), b"anonymous\n");
        anonymous().expect_success();
        admin("acl mode on", "").expect_success();
        wait_until("the rules are enforced", || !anonymous().status.success());
        served();
        self.assert_a_user_writes(cluster);
    }

    fn assert_a_user_writes(&self, cluster: &Cluster) {
        let listener = cluster.listener_itself(Party::Broker(1), "secure");
        let Some(mut kcat) = kcat(listener, "securing a cluster") else { return };
        let settings = [
            "security.protocol=SASL_SSL",
            "sasl.mechanism=SCRAM-SHA-512",
            "sasl.username=app",
            &format!("sasl.password={PASSWORD}"),
            &format!("ssl.ca.location={}", self.file("ca.pem")),
        ];
        kcat.args(["-P", "-t", "private"]).args(settings.iter().flat_map(|one| ["-X", one]));
        finish(&mut kcat, b"by app\n").expect_success();
        let read = self.as_admin(cluster, "consume private", "").expect_success();
        assert!(read.ends_with("by app\n"), "{read}");
    }

    fn as_admin(&self, cluster: &Cluster, arguments: &str, input: &str) -> Finished {
        let mut command = Command::new(&self.program);
        command
            .args(arguments.split(' '))
            .env("THALWEG_BOOTSTRAP", format!("https://{}", cluster.grpc(ADMINS_GATEWAY)))
            .env("THALWEG_CA", self.file("ca.pem"))
            .env("THALWEG_USER", "admin")
            .env("THALWEG_PASSWORD_FILE", self.file("admin.password"));
        finish(&mut command, input.as_bytes())
    }

    fn file(&self, name: &str) -> String {
        self.secrets.join(name).display().to_string()
    }
}
