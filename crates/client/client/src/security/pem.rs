//! Certificates and keys in PEM, from a file or from a setting.

use std::path::Path;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use thalweg_text::pem;
use zeroize::Zeroizing;

use crate::Error;
use crate::settings::{Secret, invalid};

pub(super) struct Pem {
    /// For messages: the setting, with its path if it has one.
    source: String,
    text: Zeroizing<String>,
}

impl Pem {
    /// The content of `NAME.location` or `NAME.pem`, if one of them is set.
    pub(super) fn of_setting(
        name: &str,
        path: Option<&str>,
        text: Option<&Secret>,
    ) -> Result<Option<Self>, Error> {
        match (path, text) {
            (None, None) => Ok(None),
            (Some(_), Some(_)) => {
                Err(invalid(format!("set {name}.location or {name}.pem, not both")))
            }
            (Some(path), None) if path.contains("-----") => {
                Err(invalid(format!("{name}.location takes a path: set {name}.pem instead")))
            }
            (Some(path), None) => Self::read(&format!("{name}.location"), path).map(Some),
            (None, Some(text)) => Ok(Some(Self {
                source: format!("{name}.pem"),
                text: text.expose().to_owned().into(),
            })),
        }
    }

    pub(super) fn read(name: &str, path: &str) -> Result<Self, Error> {
        let path = path.trim_matches(['"', '\'']);
        let source = format!("{name} ({path})");
        match pem::read(Path::new(path)) {
            Ok(text) => Ok(Self { source, text: text.into() }),
            Err(pem::Error::Unreadable(error)) => {
                Err(invalid(format!("cannot read {source}")).caused_by(error))
            }
            Err(error) => Err(invalid(format!("{source} cannot be used: {error}"))),
        }
    }

    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        pem::certificates(&self.text)
            .map_err(|error| self.problem(format!("cannot be used: {error}")))
    }

    pub(super) fn key(&self) -> Result<PrivateKeyDer<'static>, Error> {
        pem::key(&self.text).map_err(|error| self.problem(format!("cannot be used: {error}")))
    }

    pub(super) fn problem(&self, what: impl std::fmt::Display) -> Error {
        invalid(format!("{} {what}", self.source))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "-----BEGIN CERTIFICATE-----\nAQID\nBA==\n-----END CERTIFICATE-----\n";

    fn read(bytes: impl AsRef<[u8]>) -> Result<Pem, Error> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        Pem::read("it", file.path().to_str().unwrap())
    }

    fn pem(bytes: impl AsRef<[u8]>) -> Pem {
        read(bytes).unwrap()
    }

    #[test]
    fn every_way_of_saving_gives_the_same_certificate() {
        let marked = format!("\u{feff}{}", TEXT.replace('\n', "\r\n"));
        let variants = [
            pem(TEXT),
            pem(&marked),
            pem(marked.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()),
            pem(marked.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<_>>()),
            pem(format!("{TEXT:?}")),
            pem(TEXT.replace('\n', " ")),
        ];
        for variant in variants {
            assert_eq!(variant.certificates().unwrap(), [CertificateDer::from(vec![1, 2, 3, 4])]);
        }
    }

    #[test]
    fn unusable_content_is_named() {
        let encrypted = TEXT.replace("CERTIFICATE", "ENCRYPTED PRIVATE KEY");
        assert!(pem(encrypted).key().unwrap_err().message().contains("encrypted"));
        assert!(pem(TEXT).key().unwrap_err().message().contains("no private key"));
        assert!(pem(&TEXT[..33]).certificates().unwrap_err().message().contains("cut off"));
        assert!(read([0x30, 0x82]).err().unwrap().message().contains("convert DER"));
    }
}
