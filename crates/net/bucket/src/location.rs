//! A bucket's URL, and the endpoint of its server.
//!
//! No error repeats a URL, because people put keys into them.

use std::fmt;
use std::path::PathBuf;

use object_store::path::Path;
use reqwest::Url;

use crate::error::OpenError;

const FORMS: &str =
    "write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a directory";

#[derive(Debug)]
pub(crate) enum Location {
    Directory(PathBuf),
    Cloud(Remote),
}

#[derive(Debug)]
pub(crate) struct Remote {
    pub(crate) cloud: Cloud,
    pub(crate) bucket: String,
    pub(crate) prefix: Path,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cloud {
    S3,
    Google,
    Azure,
}

impl Location {
    pub(crate) fn parse(url: &str) -> Result<Self, OpenError> {
        let url = url.trim();
        let Some((scheme, rest)) = url.split_once("://") else {
            // `s3:/logs` is a slip, and must not become a local directory.
            let is_slip = url.split('/').next().is_some_and(|first| first.contains(':'));
            return if is_slip { Err(invalid(FORMS)) } else { Self::directory(url) };
        };
        let cloud = match scheme.to_ascii_lowercase().as_str() {
            "s3" => Cloud::S3,
            "gs" => Cloud::Google,
            "az" => Cloud::Azure,
            "file" if rest.starts_with('/') => {
                let path = percent_encoding::percent_decode_str(rest).decode_utf8();
                return Self::directory(&path.map_err(|_| invalid("the path is not UTF-8"))?);
            }
            "file" => return Err(invalid("write file:///DIRECTORY, with three slashes")),
            "http" | "https" => {
                return Err(invalid(format!("{FORMS}. A server's address is bucket.endpoint")));
            }
            _ => return Err(invalid(FORMS)),
        };
        if rest.contains(['@', '?', '#']) {
            return Err(invalid("it takes no keys or parameters: see bucket.credentials"));
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !is_name(bucket) {
            return Err(invalid("a bucket's name has only letters, digits, `-`, `_` and `.`"));
        }
        let prefix = Path::parse(prefix).map_err(|_| {
            invalid("the prefix has an empty part, `.`, `..` or a control character")
        })?;
        Ok(Self::Cloud(Remote { cloud, bucket: bucket.to_owned(), prefix }))
    }

    fn directory(path: &str) -> Result<Self, OpenError> {
        if path.starts_with('~') {
            return Err(invalid("`~` is not expanded: write the whole path"));
        }
        let path = std::path::absolute(path).map_err(|_| invalid(FORMS))?;
        Ok(Self::Directory(path.components().collect()))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Remote { cloud, bucket, prefix } = match self {
            Self::Directory(path) => return write!(f, "file://{}", path.display()),
            Self::Cloud(remote) => remote,
        };
        let scheme = match cloud {
            Cloud::S3 => "s3",
            Cloud::Google => "gs",
            Cloud::Azure => "az",
        };
        let slash = if prefix.as_ref().is_empty() { "" } else { "/" };
        write!(f, "{scheme}://{bucket}{slash}{prefix}")
    }
}

/// The endpoint without a slash at its end.
pub(crate) fn parse_endpoint(text: &str) -> Result<String, OpenError> {
    let invalid = |problem| OpenError::new("bucket.endpoint", problem);
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| invalid("write https://HOST[:PORT] or http://HOST[:PORT]"))?;
    if text.contains(['@', '?', '#']) {
        return Err(invalid("it takes no keys or parameters: see bucket.credentials"));
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

/// Whether the text can stand in a host name or a path without changing where a request goes.
pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

fn invalid(problem: impl Into<String>) -> OpenError {
    OpenError::new("bucket.url", problem)
}
