//! Takes ASN.1 apart by position. The structures of key stores are fixed, so their tags add nothing.

use x509_parser::asn1_rs::{Any, FromBer as _, Oid};

use super::stores::Error;

/// The contents of the values that follow each other in `bytes`.
pub(super) fn all(mut bytes: &[u8]) -> Result<Vec<&[u8]>, Error> {
    let mut contents = Vec::new();
    while !bytes.is_empty() {
        let (rest, value) = Any::from_ber(bytes).map_err(|_| Error::Malformed)?;
        contents.push(value.data);
        bytes = rest;
    }
    Ok(contents)
}

/// The first `N` of [`all`]. A value that is left out is empty.
pub(super) fn fields<const N: usize>(bytes: &[u8]) -> Result<[&[u8]; N], Error> {
    let mut contents = all(bytes)?.into_iter();
    Ok(std::array::from_fn(|_| contents.next().unwrap_or_default()))
}

/// The content of the first value.
pub(super) fn inside(bytes: &[u8]) -> Result<&[u8], Error> {
    all(bytes)?.first().copied().ok_or(Error::Malformed)
}

/// An object identifier with dots, and the content of the value after it.
pub(super) fn identified(bytes: &[u8]) -> Result<(String, &[u8]), Error> {
    match fields(bytes)? {
        [[], _] => Err(Error::Malformed),
        [id, content] => Ok((Oid::new(id.into()).to_id_string(), content)),
    }
}
