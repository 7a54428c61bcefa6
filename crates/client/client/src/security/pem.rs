//! Certificates and keys in PEM, from a file or from a setting, as people save and paste them.

use std::fs::File;
use std::io::Read as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

use crate::Error;
use crate::settings::{Secret, invalid};

/// Ten times the size of a system's CA bundle.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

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
            (None, Some(text)) => {
                Ok(Some(Self::new(format!("{name}.pem"), text.expose().as_bytes())))
            }
        }
    }

    pub(super) fn read(name: &str, path: &str) -> Result<Self, Error> {
        let path = path.trim_matches(['"', '\'']);
        let source = format!("{name} ({path})");
        let mut bytes = Zeroizing::new(Vec::new());
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| invalid(format!("cannot read {source}")).caused_by(error))?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(invalid(format!("{source} is larger than {FILE_BYTES_MAX} bytes")));
        }
        Ok(Self::new(source, &bytes))
    }

    /// PEM is ASCII, so dropping all other bytes undoes byte-order marks and UTF-16. A `\n` is left by pasting from JSON.
    fn new(source: String, bytes: &[u8]) -> Self {
        let ascii = bytes.iter().filter(|byte| (1..0x80).contains(*byte));
        let ascii = Zeroizing::new(ascii.map(|byte| char::from(*byte)).collect::<String>());
        let lines = Zeroizing::new(ascii.replace("\\r", ""));
        Self { source, text: Zeroizing::new(lines.replace("\\n", "\n")) }
    }

    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let blocks = self.blocks().filter(|(label, _)| *label == "CERTIFICATE");
        let certificates = blocks.map(|(_, body)| self.decode(body).map(CertificateDer::from));
        let certificates = certificates.collect::<Result<Vec<_>, _>>()?;
        if certificates.is_empty() {
            return Err(self.problem("has no PEM certificate; convert DER, PKCS#12 or JKS to PEM"));
        }
        Ok(certificates)
    }

    pub(super) fn key(&self) -> Result<PrivateKeyDer<'static>, Error> {
        let Some((label, body)) = self.blocks().find(|(label, _)| label.ends_with("PRIVATE KEY"))
        else {
            return Err(self.problem("has no PEM private key"));
        };
        if label.starts_with("ENCRYPTED") || body.contains("Proc-Type") {
            return Err(self.problem("has an encrypted key: decrypt it with `openssl pkey`"));
        }
        PrivateKeyDer::try_from(self.decode(body)?)
            .map_err(|_| self.problem("has a key that is not PKCS#8, PKCS#1 or SEC1"))
    }

    pub(super) fn problem(&self, what: impl std::fmt::Display) -> Error {
        invalid(format!("{} {what}", self.source))
    }

    /// The label and the body of each block. A block without an end has an invalid body.
    fn blocks(&self) -> impl Iterator<Item = (&str, &str)> {
        self.text.split("-----BEGIN ").skip(1).filter_map(|block| {
            let (label, rest) = block.split_once("-----")?;
            Some((label, rest.split_once("-----END").map_or("-", |(body, _)| body)))
        })
    }

    fn decode(&self, body: &str) -> Result<Vec<u8>, Error> {
        let digits = Zeroizing::new(body.split_whitespace().collect::<String>());
        STANDARD.decode(&*digits).map_err(|_| self.problem("has a damaged or incomplete PEM block"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "-----BEGIN CERTIFICATE-----\nAQID\nBA==\n-----END CERTIFICATE-----\n";

    fn pem(bytes: impl AsRef<[u8]>) -> Pem {
        Pem::new("it".into(), bytes.as_ref())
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
        assert!(pem(TEXT).key().unwrap_err().message().contains("no PEM private key"));
        assert!(pem(&TEXT[..33]).certificates().unwrap_err().message().contains("incomplete"));
        assert!(pem([0x30, 0x82]).certificates().unwrap_err().message().contains("convert DER"));
    }
}
