//! Reads a token issuer's keys from a file or an https address.

use std::path::{Path, PathBuf};

use thalweg_auth::token::Keys;
use thalweg_oidc::Https;
use thalweg_settings::KeysLocation;

/// Sets with a certificate chain for each key have some tens of kilobytes.
const SET_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, Clone)]
pub(super) enum KeySource {
    File(PathBuf),
    Https(String, Https),
}

impl KeySource {
    /// A file must be usable now. A server need not answer yet, so that its outage does not keep this process down.
    pub(super) fn open(location: &KeysLocation, roots: Option<PathBuf>) -> Result<Self, String> {
        match location {
            KeysLocation::File(path) => {
                Keys::parse(&read_file(path)?).map_err(|error| error.to_string())?;
                Ok(Self::File(path.clone()))
            }
            KeysLocation::Https(address) if Https::is_address(address) => {
                Ok(Self::Https(address.clone(), Https::new(roots).map_err(|it| it.to_string())?))
            }
            KeysLocation::Https(_) => Err("not an address".to_owned()),
        }
    }

    pub(super) async fn read(self) -> Result<String, String> {
        match self {
            Self::File(path) => {
                let read = tokio::task::spawn_blocking(move || read_file(&path));
                read.await.map_err(|error| error.to_string())?
            }
            Self::Https(address, https) => https.get(&address).await,
        }
    }
}

fn read_file(path: &Path) -> Result<String, String> {
    thalweg_text::read(path, SET_BYTES_MAX).map_err(|error| error.to_string())
}
