//! Command lines of Thalweg's services. Only addresses and paths differ from the defaults.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use super::process::voter_list;

/// The addresses of a process: Kafka, gRPC and HTTP.
pub(super) type Listeners = [SocketAddr; 3];

/// The services of one cluster.
pub(super) struct Services<'a> {
    pub(super) program: &'a Path,
    pub(super) settings: &'a [(String, String)],
    pub(super) voters: &'a [SocketAddr],
}

pub(super) fn standalone(program: &Path, data: &Path, [kafka, grpc, http]: Listeners) -> Command {
    let mut command = Command::new(program);
    command.arg("standalone").arg("--data-dir").arg(data);
    command.args(["--kafka-address", &kafka.to_string()]);
    command.args(["--grpc-address", &grpc.to_string()]);
    command.args(["--http-address", &http.to_string()]);
    command
}

/// Settings as environment variables.
pub(super) fn variables(settings: &[(String, String)]) -> Vec<(String, &str)> {
    let name = |key: &str| format!("THALWEG__{}", key.replace('.', "__").to_uppercase());
    settings.iter().map(|(key, value)| (name(key), value.as_str())).collect()
}

impl Services<'_> {
    pub(super) fn controller(&self, id: usize, data: &Path, listeners: Listeners) -> Command {
        let mut command = self.service("controller", listeners);
        command.args(["--node-id", &id.to_string(), "--voters", &voter_list(self.voters)]);
        command.arg("--data-dir").arg(data);
        command
    }

    pub(super) fn broker(&self, data: &Path, listeners: Listeners) -> Command {
        let mut command = self.kafka_service("broker", listeners);
        command.arg("--data-dir").arg(data);
        command
    }

    pub(super) fn coordinator(&self, listeners: Listeners) -> Command {
        self.kafka_service("coordinator", listeners)
    }

    /// It advertises the edge's Kafka listener.
    pub(super) fn gateway(&self, listeners: Listeners, edge: SocketAddr) -> Command {
        let mut command = self.kafka_service("gateway", listeners);
        command.env("THALWEG__GATEWAY__KAFKA__ADVERTISED_PORT", edge.port().to_string());
        command
    }

    pub(super) fn edge(
        &self,
        listeners @ [kafka, ..]: Listeners,
        gateways: &[Listeners],
    ) -> Command {
        let mut command = self.service("edge", listeners);
        command.args(["--kafka-address", &kafka.to_string()]);
        command.env("THALWEG__EDGE__HTTP__ADDRESS", "127.0.0.1:0");
        for (index, protocol) in ["KAFKA", "GRPC", "HTTP"].into_iter().enumerate() {
            let addresses: Vec<_> = gateways.iter().map(|it| it[index].to_string()).collect();
            command.env(format!("THALWEG__EDGE__{protocol}__GATEWAYS"), addresses.join(","));
        }
        command
    }

    fn kafka_service(&self, name: &str, listeners @ [kafka, ..]: Listeners) -> Command {
        let controllers: Vec<_> = self.voters.iter().map(SocketAddr::to_string).collect();
        let mut command = self.service(name, listeners);
        command.args(["--controllers", &controllers.join(",")]);
        command.args(["--kafka-address", &kafka.to_string()]);
        command
    }

    fn service(&self, name: &str, [_, grpc, http]: Listeners) -> Command {
        let mut command = Command::new(self.program);
        command.envs(variables(self.settings));
        let flag = if matches!(name, "gateway" | "edge") {
            "--grpc-address"
        } else {
            "--internal-address"
        };
        command.args([name, flag, &grpc.to_string()]);
        command.args(["--http-address", &http.to_string()]);
        command
    }
}
