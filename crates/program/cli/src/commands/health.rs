//! `thalweg health`: asks a process on this machine whether it is ready, for supervisors and scripts that restart it or wait for it.
//!
//! The one client command that speaks HTTP: it goes to the operations listener, which every process has, and which answers while the
//! process still waits for the others. An image without a shell needs nothing else for its health check.

pub(crate) mod arguments;
mod watch;

use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::ExitCode;
use std::time::Duration;

use thalweg_http_client::{Connections, StatusCode, exchange, plain};
use tokio::time::timeout;

use crate::pipes::Stdout;
use arguments::Health;

/// More than any readiness answer.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// Prints the status that the process reports. The exit code is 0 if it is healthy.
pub(crate) fn run(arguments: &Health) -> ExitCode {
    let path = match (arguments.live, arguments.local) {
        (true, _) => "/healthz",
        (false, true) => "/readyz?local",
        (false, false) if arguments.cluster => "/readyz?cluster",
        (false, false) => "/readyz",
    };
    let patience = Duration::from_secs(u64::from(arguments.timeout));
    let look = || ask(reachable(arguments.http_address), path, patience);
    let outcome = match &arguments.watch {
        Some(note) => {
            let is_well =
                |outcome: &io::Result<Answer>| outcome.as_ref().is_ok_and(|it| it.is_well);
            watch::until_changed(note, watch::PACE, look, is_well)
        }
        None => look(),
    };
    match outcome {
        Ok(answer) => {
            // The exit code is the answer, and the text only explains it.
            Stdout.write_all(answer.body.as_bytes()).ok();
            if answer.is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("thalweg: health check of {} failed: {error}", arguments.http_address);
            ExitCode::FAILURE
        }
    }
}

struct Answer {
    is_well: bool,
    body: String,
}

/// Where a listener on every interface is reached from its own machine.
fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, address.port())
}

fn ask(address: SocketAddr, path: &str, patience: Duration) -> io::Result<Answer> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let request = plain(Connections::Closed).get(format!("http://{address}{path}"));
    let answer =
        runtime.block_on(async { timeout(patience, exchange(request, ANSWER_BYTES_MAX)).await });
    let (status, body) = answer?.map_err(io::Error::other)?;
    Ok(Answer {
        is_well: status == StatusCode::OK,
        body: String::from_utf8_lossy(&body).into_owned(),
    })
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Answers one request and gives what was asked.
    fn process(answer: &'static str) -> (SocketAddr, thread::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
        let address = listener.local_addr().expect("an address");
        let served = thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            let mut asked = [0; 512];
            let length = stream.read(&mut asked).expect("a request");
            stream.write_all(answer.as_bytes()).expect("answered");
            String::from_utf8_lossy(&asked[..length]).into_owned()
        });
        (address, served)
    }

    const PATIENCE: Duration = Duration::from_secs(20);

    #[test]
    fn what_the_process_says_is_passed_on() {
        let (address, served) = process("HTTP/1.1 200 OK\r\n\r\nready\n");
        let answer = ask(address, "/readyz", PATIENCE).expect("answered");
        assert!(answer.is_well);
        assert_eq!(answer.body, "ready\n");
        assert!(served.join().expect("served").starts_with("GET /readyz HTTP/1.1\r\n"));

        let (address, served) = process("HTTP/1.1 503 Service Unavailable\r\n\r\nno controller\n");
        let answer = ask(address, "/readyz", PATIENCE).expect("answered");
        assert!(!answer.is_well);
        assert_eq!(answer.body, "no controller\n");
        served.join().expect("served");
    }

    #[test]
    fn what_is_not_http_is_an_error() {
        let (address, served) = process("thalweg");
        assert!(ask(address, "/readyz", PATIENCE).is_err());
        served.join().expect("served");
    }

    #[test]
    fn every_interface_is_reached_by_loopback() {
        let at = |text: &str| reachable(text.parse().expect("an address")).to_string();
        assert_eq!(at("0.0.0.0:8080"), "127.0.0.1:8080");
        assert_eq!(at("[::]:8080"), "[::1]:8080");
        assert_eq!(at("10.1.2.3:8080"), "10.1.2.3:8080");
    }
}
