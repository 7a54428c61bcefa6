//! The client's settings for `--kafka`, from the flags that every command has.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use thalweg_client::{Client, ClientBuilder, Token};
use thalweg_tls::ClientFiles;
use tokio::net::{TcpStream, lookup_host};

use crate::arguments::connection::Login;
use crate::arguments::values::Bootstrap;
use crate::client::Failure;

/// With this mechanism the password never leaves the client, and Thalweg's users have a credential for it.
const PASSWORD_MECHANISM: &str = "SCRAM-SHA-512";

const NEEDS_TLS: &str = "a password or token is sent only over TLS or to loopback";

pub(crate) fn builder(
    addresses: &str,
    mechanism: Option<&str>,
    Bootstrap { files, login, .. }: &Bootstrap,
) -> Result<ClientBuilder, Failure> {
    let protocol = protocol(addresses, *files != ClientFiles::default(), login.is_some())?;
    let builder = with_protocol(addresses, protocol, mechanism, files, login.as_ref())?;
    Ok(if protocol == "SASL_PLAINTEXT" { builder.connector(connect_to_loopback) } else { builder })
}

/// For a user who has named the `security.protocol`, and so may send a login without TLS.
pub(crate) fn with_protocol(
    addresses: &str,
    protocol: &str,
    mechanism: Option<&str>,
    files: &ClientFiles,
    login: Option<&Login>,
) -> Result<ClientBuilder, Failure> {
    let mut builder = Client::builder(addresses).set("security.protocol", protocol)?;
    if let Some(roots) = &files.roots {
        builder = builder.set("ssl.ca.location", text(roots)?)?;
    }
    if let Some((certificate, key)) = &files.certificate_and_key {
        builder = builder.set("ssl.certificate.location", text(certificate)?)?;
        builder = builder.set("ssl.key.location", text(key)?)?;
    }
    Ok(match (login, mechanism) {
        (Some(Login::Password { user, password }), mechanism) => builder
            .set("sasl.mechanism", mechanism.unwrap_or(PASSWORD_MECHANISM))?
            .set("sasl.username", user)?
            .set("sasl.password", password.expose())?,
        (_, Some(_)) => return Err(Failure::Usage("--sasl-mechanism needs --user".to_owned())),
        (Some(Login::Token(token)), None) => {
            let token = token.clone();
            with_token(builder, move || Token::new(token.expose()))?
        }
        (Some(Login::Renewed(renewed)), None) => {
            let renewed = renewed.clone();
            with_token(builder, move || Token::new(renewed.token().expose()))?
        }
        (None, None) => builder,
    })
}

fn with_token(
    builder: ClientBuilder,
    token: impl Fn() -> Token + Send + Sync + 'static,
) -> Result<ClientBuilder, Failure> {
    let provide = move || std::future::ready(Ok::<_, !>(token()));
    Ok(builder.set("sasl.mechanism", "OAUTHBEARER")?.token_provider(provide))
}

/// Certificates imply TLS. So does `SSL://` or `SASL_SSL://`, for a server that the system's CA bundle verifies.
fn protocol(addresses: &str, has_files: bool, has_login: bool) -> Result<&'static str, Failure> {
    let is_loopback = |address: &str| {
        let address = address.rsplit("://").next().unwrap_or(address).trim();
        address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback())
    };
    let named = addresses.to_ascii_uppercase();
    match (has_files || named.contains("SSL://"), has_login) {
        (true, true) => Ok("SASL_SSL"),
        (true, false) => Ok("SSL"),
        (false, false) => Ok("PLAINTEXT"),
        (false, true) if addresses.split(',').all(is_loopback) => Ok("SASL_PLAINTEXT"),
        (false, true) => {
            Err(Failure::Usage(format!("{NEEDS_TLS}; add --ca, or put SSL:// before the address")))
        }
    }
}

/// A server on loopback, such as the end of a tunnel, may name other hosts as the cluster's nodes.
async fn connect_to_loopback(address: String) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(&*on_loopback(lookup_host(address).await?)?).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

fn on_loopback(addresses: impl Iterator<Item = SocketAddr>) -> io::Result<Vec<SocketAddr>> {
    let local: Vec<_> = addresses.filter(|address| address.ip().is_loopback()).collect();
    if local.is_empty() { Err(io::Error::other(NEEDS_TLS)) } else { Ok(local) }
}

fn text(path: &Path) -> Result<&str, Failure> {
    path.to_str().ok_or_else(|| Failure::Usage("with --kafka, paths must be UTF-8".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_needs_tls_unless_every_address_is_loopback() {
        let with_login = |addresses| protocol(addresses, false, true).ok();
        assert_eq!(with_login("127.0.0.1:9092, [::1]:9092"), Some("SASL_PLAINTEXT"));
        assert_eq!(with_login("sasl_ssl://kafka:9093"), Some("SASL_SSL"));
        assert_eq!(with_login("127.0.0.1:9092,kafka:9092"), None);
        assert_eq!(with_login("localhost:9092"), None);
        assert_eq!(protocol("kafka:9093", true, false).ok(), Some("SSL"));
    }

    #[test]
    fn a_node_beyond_loopback_gets_no_login_without_tls() {
        let local = SocketAddr::from(([127, 0, 0, 1], 9092));
        let remote = SocketAddr::from(([192, 0, 2, 1], 9092));
        assert_eq!(on_loopback([remote, local].into_iter()).unwrap(), [local]);
        assert_eq!(on_loopback([remote].into_iter()).unwrap_err().to_string(), NEEDS_TLS);
    }
}
