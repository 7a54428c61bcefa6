//! The parts of a certificate that we read: its subject, its period of validity, and whether it is a CA certificate.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::Path;

use jiff::Timestamp;
use x509_parser::asn1_rs::{Tag, ToDer as _};
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use crate::pem::{FileError, FileProblem, Pem};

/// The attributes that RFC 2253 writes by name.
const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

#[derive(Debug, Clone)]
pub(crate) struct Summary {
    /// As Java writes it (RFC 2253), so that a principal has the same name as in Kafka.
    pub(crate) subject: String,
    pub(crate) not_before: Timestamp,
    pub(crate) not_after: Timestamp,
    /// It may sign other certificates.
    pub(crate) is_root: bool,
    pub(crate) is_self_issued: bool,
}

impl Summary {
    /// `None` if `der` is not a certificate.
    pub(crate) fn of(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        // The last second of the year 9999 means "never" (RFC 5280), and is beyond the largest timestamp.
        let time =
            |time: ASN1Time| Timestamp::from_second(time.timestamp()).unwrap_or(Timestamp::MAX);
        Some(Self {
            subject: name(certificate.subject())?,
            not_before: time(certificate.validity().not_before),
            not_after: time(certificate.validity().not_after),
            is_root: certificate.is_ca(),
            is_self_issued: certificate.subject() == certificate.issuer(),
        })
    }
}

/// The host names and IP addresses of the first certificate in a file, even if it has expired.
///
/// # Errors
/// If the file holds no certificate that can be read.
pub fn hosts_in(path: &Path) -> Result<Vec<String>, FileError> {
    let file = Pem::read(path)?;
    let hosts = file.certificates()?.first().and_then(|der| hosts(der));
    hosts.ok_or_else(|| file.error(FileProblem::BadCertificate))
}

fn hosts(der: &[u8]) -> Option<Vec<String>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let names = certificate.subject_alternative_name().ok()?;
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    };
    Some(names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect())
}

fn name(name: &X509Name<'_>) -> Option<String> {
    let parts = name.iter().map(|part| {
        part.iter().map(attribute).collect::<Option<Vec<_>>>().map(|all| all.join("+"))
    });
    let mut parts = parts.collect::<Option<Vec<_>>>()?;
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let id = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == id).map(|(_, keyword)| *keyword);
    if let (Some(keyword), Some(text)) = (keyword, text(attribute)) {
        return Some(format!("{keyword}={}", escaped(&text)));
    }
    let value = hex::encode(attribute.attr_value().to_der_vec().ok()?);
    Some(format!("{}=#{value}", keyword.unwrap_or(&id)))
}

fn text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    match value.tag() {
        Tag::TeletexString => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (pairs, []) = value.data.as_chunks::<2>() else { return None };
            let units = pairs.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).map(Result::ok).collect()
        }
        _ => attribute.as_str().ok().map(str::to_owned),
    }
}

/// No value can pass for several attributes, or start a new line in a log.
fn escaped(text: &str) -> String {
    let inner = text.len() - text.trim_start_matches(' ').len()..text.trim_end_matches(' ').len();
    let mut escaped = String::new();
    for (position, character) in text.char_indices() {
        if character.is_ascii_control() {
            let _ = write!(escaped, "\\{:02x}", u32::from(character));
            continue;
        }
        if ",=+<>#;\"\\".contains(character) || !inner.contains(&position) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

    use super::*;

    fn summary(attributes: Vec<(DnType, DnValue)>) -> Summary {
        let mut params = CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(9999, 12, 31);
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in attributes {
            params.distinguished_name.push(kind, value);
        }
        Summary::of(params.self_signed(&KeyPair::generate().unwrap()).unwrap().der()).unwrap()
    }

    #[test]
    fn a_subject_is_written_backwards_with_unknown_attributes_in_hex() {
        let mail = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
        let summary = summary(vec![
            (DnType::CountryName, "DE".into()),
            (DnType::OrganizationName, DnValue::BmpString("Müller".try_into().unwrap())),
            (DnType::CommonName, "alice".into()),
            (mail, DnValue::Ia5String("a@b".try_into().unwrap())),
        ]);
        assert_eq!(summary.subject, "1.2.840.113549.1.9.1=#1603614062,CN=alice,O=Müller,C=DE");
        assert_eq!(summary.not_after, Timestamp::MAX);
    }

    #[test]
    fn a_value_cannot_pass_for_other_attributes() {
        let summary = summary(vec![(DnType::CommonName, " a b,O=admin\n ".into())]);
        assert_eq!(summary.subject, r"CN=\ a b\,O\=admin\0a\ ");
    }
}
