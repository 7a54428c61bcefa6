//! The ways to a gateway: directly, through the edge, and behind nginx and HAProxy with the manual's settings.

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
    Haproxy,
}

/// Where a client connects. Its proxy ends when this is dropped.
pub(super) struct Door {
    pub(super) address: SocketAddr,
    _proxy: Box<dyn Any>,
}

impl Way {
    /// Records a skip if it is not.
    pub(super) fn is_installed(self) -> bool {
        let name = format!("{self:?}").to_lowercase();
        let is_missing = matches!(self, Self::Nginx | Self::Haproxy)
            && !clients_directory().join(&name).exists();
        if is_missing {
            skip(TEST, &format!("no {name}: run scripts/dev/install-test-clients"));
        }
        !is_missing
    }

    pub(super) fn open(self, cluster: &Cluster, gateway: Party) -> Door {
        match self {
            Self::Edge => edge(cluster, gateway),
            _ => self.open_to(cluster.listener_itself(gateway, "grpc")),
        }
    }

    pub(super) fn open_to(self, grpc: SocketAddr) -> Door {
        match self {
            Self::Direct => Door { address: grpc, _proxy: Box::new(()) },
            Self::Edge => panic!("the edge needs all of a gateway's listeners"),
            Self::Nginx => proxy("nginx", grpc, "-e stderr -p . -c config", around_nginx),
            Self::Haproxy => proxy("haproxy", grpc, "-db -f config", str::to_owned),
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

/// `whole` makes the file `config` of the manual's block.
fn proxy(name: &str, gateway: SocketAddr, arguments: &str, whole: fn(&str) -> String) -> Door {
    let (port, directory) = (reserve_port(), tempfile::tempdir().unwrap());
    let address = port.local_addr().unwrap();
    let block = script("docs/guides/grpc-clients.md", if name == "nginx" { "proxy" } else { name });
    // It is cut first, so that an address of the manual cannot match one that has just been put in.
    let (front, rest) = block.split_once("127.0.0.1:50052").unwrap();
    let (middle, back) = rest.split_once("127.0.0.1:50051").unwrap();
    let config = whole(&format!("{front}{address}{middle}{gateway}{back}\n"));
    fs::write(directory.path().join("config"), config).unwrap();
    let mut command = Command::new(clients_directory().join(name));
    let mut process = Running::start(command.args(arguments.split(' ')).current_dir(&directory));
    wait_repeatable("the proxy listens", || {
        assert_eq!(process.0.try_wait().unwrap(), None, "{name} has ended");
        TcpStream::connect(address).is_ok()
    });
    Door { address, _proxy: Box::new((process, port, directory)) }
}

pub(crate) fn around_nginx(server: &str) -> String {
    // Only root may write to the default paths.
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = paths.map(|name| format!("{name}_temp_path {name};")).join(" ");
    format!(
        "daemon off; master_process off; pid pid; error_log stderr; events {{}}
         http {{ access_log off; {paths} {server} }}"
    )
}
