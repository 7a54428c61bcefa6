//! Turns a mirror's file into connections, by the code that the flags of other commands go through.

use std::path::Path;

use thalweg_client::{Client, ClientBuilder, Token};
use thalweg_mirror::file::{MirrorFile, Registry, Source};
use thalweg_mirror::properties;
use thalweg_tls::ClientFiles;

use crate::arguments::connection::{Login, read_secret, user_name};
use crate::arguments::values::Bootstrap;
use crate::client::link::direct;
use crate::client::{Failure, Server};
use crate::commands::schema::arguments::Import;

const CLIENT_ID: &str = "thalweg-mirror";

/// The source's Kafka port.
pub(super) fn client(file: &MirrorFile) -> Result<ClientBuilder, Failure> {
    let builder = match file.path(&file.source.properties) {
        Some(path) => of_properties(&path, file.source.bootstrap.as_deref())?,
        None => of_keys(file)?,
    };
    match file.source.allow_legacy_certificates {
        true => Ok(builder.set("ssl.allow.legacy.certificates", "true")?),
        false => Ok(builder),
    }
}

fn of_properties(path: &Path, bootstrap: Option<&str>) -> Result<ClientBuilder, Failure> {
    let read = properties::read(path).map_err(Failure::Usage)?;
    let addresses = bootstrap.or(read.bootstrap.as_deref());
    let addresses = addresses.ok_or_else(|| {
        Failure::Usage(format!("{} has no bootstrap.servers; set source.bootstrap", path.display()))
    })?;
    if !read.ignored.is_empty() {
        super::warn(&format!(
            "{}: a mirror does not use {}",
            path.display(),
            read.ignored.join(", ")
        ));
    }
    let builder = Client::builder(addresses).set("client.id", CLIENT_ID)?;
    Ok(read.settings.iter().try_fold(builder, |builder, (name, value)| builder.set(name, value))?)
}

fn of_keys(file: &MirrorFile) -> Result<ClientBuilder, Failure> {
    let Source { bootstrap, security_protocol, sasl_mechanism, token_file, .. } = &file.source;
    let addresses = bootstrap.as_deref().unwrap_or_default();
    let (login, mechanism) = (login(file, String::new())?, sasl_mechanism.as_deref());
    let builder = match security_protocol {
            Some(protocol) => direct::with_protocol(addresses, protocol.trim(), mechanism, &login.files, login.login.as_ref()),
            None => direct::builder(addresses, mechanism, &login).map_err(|failure| match failure {
                Failure::Usage(why) if why.contains("only over TLS") => Failure::Usage(
                    "the source's login would be sent without TLS; set source.ca, or source.security_protocol to SASL_SSL or SASL_PLAINTEXT".to_owned(),
                ),
                other => other,
            }),
        };
    let builder = builder?.set("client.id", CLIENT_ID)?;
    // A copier outlives its tokens, so it reads the file again for every login.
    Ok(match file.path(token_file) {
        Some(path) => builder.token_provider(move || {
            std::future::ready(
                read_secret("source.token_file", &path).map(|it| Token::new(it.expose())),
            )
        }),
        None => builder,
    })
}

/// The source's gRPC port, if the file names one.
pub(super) fn grpc(file: &MirrorFile) -> Result<Option<Server>, Failure> {
    let Some(address) = &file.source.grpc else { return Ok(None) };
    let invalid = |why| Failure::Usage(format!("source.grpc: {why}"));
    let bootstrap = login(file, address.parse::<Bootstrap>().map_err(invalid)?.uri)?;
    if bootstrap.login.is_some() {
        bootstrap.check_private().map_err(invalid)?;
    }
    Server::at(&bootstrap).map(Some)
}

pub(super) fn registry(file: &MirrorFile) -> Option<Import> {
    file.registry.as_ref().map(|Registry { url, ca, user, password_file, drop_metadata }| Import {
        from: url.clone(),
        from_user: user.clone(),
        from_password_file: file.path(password_file),
        from_ca: file.path(ca),
        finish: false,
        force: false,
        accept_data_loss: false,
        drop_metadata: *drop_metadata,
    })
}

fn login(file: &MirrorFile, uri: String) -> Result<Bootstrap, Failure> {
    let Source { ca, cert, key, user, password_file, token_file, .. } = &file.source;
    let certificate_and_key =
        file.path(cert).map(|cert| (cert.clone(), file.path(key).unwrap_or(cert)));
    let login = match (user.as_ref().zip(file.path(password_file)), file.path(token_file)) {
        (Some((user, path)), _) => user_name(user).and_then(|user| {
            Ok(Some(Login::Password {
                user,
                password: read_secret("source.password_file", &path)?,
            }))
        }),
        (None, Some(path)) => {
            read_secret("source.token_file", &path).map(|it| Some(Login::Token(it)))
        }
        (None, None) => Ok(None),
    };
    let files = ClientFiles { roots: file.path(ca), certificate_and_key };
    Ok(Bootstrap { uri, files, login: login.map_err(Failure::Usage)? })
}
