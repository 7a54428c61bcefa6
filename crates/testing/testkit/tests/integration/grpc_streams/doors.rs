//! The ways to a gateway: directly, through the edge, and behind nginx with the manual's settings.

use std::any::Any;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

use thalweg_testkit::documents::script;
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Cluster, Running, Watched, clients_directory, reserve_port, skip, wait_repeatable,
};

use super::TEST;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Direct,
    Edge,
    Nginx,
}

/// Where a client connects. Its proxy ends when this is dropped.
pub(super) struct Door {
    pub(super) address: SocketAddr,
    _proxy: Box<dyn Any>,
}

impl Way {
    /// Records a skip if it is not.
    pub(super) fn is_installed(self) -> bool {
        let is_missing = self == Self::Nginx && !clients_directory().join("nginx").exists();
        if is_missing {
            skip(TEST, "no nginx: run scripts/install-test-clients");
        }
        !is_missing
    }

    pub(super) fn open(self, cluster: &Cluster, gateway: Party) -> Door {
        let grpc = cluster.listener_itself(gateway, "grpc");
        match self {
            Self::Direct => Door { address: grpc, _proxy: Box::new(()) },
            Self::Edge => edge(cluster, gateway),
            Self::Nginx => nginx(grpc),
        }
    }
}

fn edge(cluster: &Cluster, gateway: Party) -> Door {
    let mut command = cluster.command(&["edge", "--http-address", "127.0.0.1:0"]);
    for listener in ["kafka", "grpc", "http"] {
        let section = format!("THALWEG__EDGE__{}", listener.to_uppercase());
        let target = cluster.listener_itself(gateway, listener);
        command.env(format!("{section}__ADDRESS"), "127.0.0.1:0");
        command.env(format!("{section}__GATEWAYS"), target.to_string());
    }
    let mut process = Watched::start(command.stdout(Stdio::piped()));
    let lines = BufReader::new(process.child.stdout.as_mut().unwrap()).lines();
    let told: Vec<_> = lines.map(Result::unwrap).take_while(|line| line != "ready").collect();
    let address = told.iter().find_map(|line| line.strip_prefix("grpc listening on "));
    let address = address.unwrap_or_else(|| panic!("the edge has said {told:?}")).parse().unwrap();
    Door { address, _proxy: Box::new(process) }
}

fn nginx(gateway: SocketAddr) -> Door {
    let (port, directory) = (reserve_port(), tempfile::tempdir().unwrap());
    let address = port.local_addr().unwrap();
    let mut server = script("docs/guides/grpc-clients.md", "proxy");
    // With its punctuation, an address of the manual cannot match one that has just been put in.
    for (written, real) in [
        ("listen 127.0.0.1:50052", format!("listen {address}")),
        ("//127.0.0.1:50051", format!("//{gateway}")),
    ] {
        assert!(server.contains(written), "the manual no longer says {written}");
        server = server.replace(written, &real);
    }
    // Only root may write to the default paths.
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = paths.map(|name| format!("{name}_temp_path {name};")).join(" ");
    let whole = format!(
        "daemon off; master_process off; pid pid; error_log stderr; events {{}}
         http {{ access_log off; {paths} {server} }}"
    );
    fs::write(directory.path().join("nginx.conf"), whole).unwrap();
    let mut command = Command::new(clients_directory().join("nginx"));
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(directory.path());
    let mut process = Running::start(&mut command);
    wait_repeatable("nginx listens", || {
        assert_eq!(process.0.try_wait().unwrap(), None, "nginx has ended");
        TcpStream::connect(address).is_ok()
    });
    Door { address, _proxy: Box::new((process, port, directory)) }
}
