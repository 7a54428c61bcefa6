//! Keys from a file or from the environment. A key has the same name in both.
//!
//! A file may be AWS's `credentials` with profiles, the CSV of AWS's console, lines of `NAME=value`, or Azure's connection string.
//! Errors name lines and keys, never values.

use std::collections::BTreeMap;
use std::path::Path;

use csv::{ReaderBuilder, StringRecord, Trim};
use thalweg_text::ReadError;

use crate::error::OpenError;
use crate::options::BucketOptions;

/// Google's, the largest, have 3 KiB.
const FILE_BYTES_MAX: u64 = 64 << 10;

const FILE_SETTING: &str = "bucket.credentials_file";

/// Values by the [`plain`] form of their names.
type Values = BTreeMap<String, String>;

pub(crate) enum Keys<'a> {
    File { path: &'a Path, values: Values },
    Environment(&'a BucketOptions),
}

impl<'a> Keys<'a> {
    pub(crate) fn read(path: &'a Path) -> Result<Self, OpenError> {
        let values = parse(&read_text(path)?).map_err(|problem| in_file(path, &problem))?;
        Ok(Self::File { path, values })
    }

    pub(crate) fn get(&self, name: &str) -> Result<Option<String>, OpenError> {
        let value = match self {
            Self::File { values, .. } => values.get(&plain(name)).cloned(),
            Self::Environment(options) => options.variable(name),
        };
        match value {
            Some(value) if !value.chars().all(|c| c.is_ascii_graphic()) => {
                Err(self.problem(&format!("has a blank or a character beyond ASCII in {name}")))
            }
            value => Ok(value),
        }
    }

    pub(crate) fn require(&self, name: &str) -> Result<String, OpenError> {
        self.get(name)?.ok_or_else(|| self.problem(&format!("has no {name}")))
    }

    pub(crate) fn problem(&self, problem: &str) -> OpenError {
        match self {
            Self::File { path, .. } => in_file(path, problem),
            Self::Environment(_) => {
                OpenError::new("bucket.credentials", format!("the environment {problem}"))
            }
        }
    }
}

pub(crate) fn read_text(path: &Path) -> Result<String, OpenError> {
    thalweg_text::read(path, FILE_BYTES_MAX).map_err(|error| match error {
        ReadError::TooLarge(_) => in_file(path, "is too large for a file of keys"),
        error => in_file(path, &format!("cannot be read: {error}")),
    })
}

pub(crate) fn in_file(path: &Path, problem: &str) -> OpenError {
    OpenError::new(FILE_SETTING, format!("{} {problem}", path.display()))
}

/// The values of the profile `default`, or of the only one.
fn parse(text: &str) -> Result<Values, String> {
    let lines = (1..).zip(text.lines().map(str::trim));
    let lines: Vec<(usize, &str)> =
        lines.filter(|(_, line)| !line.is_empty() && !line.starts_with(['#', ';'])).collect();
    let table: String = lines.iter().flat_map(|(_, line)| [line, "\n"]).collect();
    if let Some(values) = b",;\t".iter().find_map(|separator| of_csv(&table, *separator)) {
        return values;
    }

    let mut profiles = BTreeMap::<String, Values>::new();
    let mut profile = "default".to_owned();
    for (number, line) in lines {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            profile = name.trim().to_ascii_lowercase();
            continue;
        }
        let is_connection_string = ["accountname=", "blobendpoint="]
            .into_iter()
            .any(|name| line.to_ascii_lowercase().contains(name));
        for pair in line.split(|c| c == ';' && is_connection_string).filter(|it| !it.is_empty()) {
            let (name, value) = pair
                .split_once('=')
                .ok_or_else(|| format!("has no NAME=value in line {number}"))?;
            let (values, value) = (profiles.entry(profile.clone()).or_default(), unquoted(value));
            if !value.is_empty()
                && values.insert(plain(name), value.to_owned()).is_some_and(|old| old != value)
            {
                return Err(format!("gives a name a second value in line {number}"));
            }
        }
    }
    match profiles.remove("default") {
        Some(values) => Ok(values),
        None if profiles.len() > 1 => Err("has several profiles, but no [default]".to_owned()),
        None => Ok(profiles.into_values().next().unwrap_or_default()),
    }
}

/// `None` unless a row has the column names of AWS's console. Rows above it are a title.
fn of_csv(text: &str, separator: u8) -> Option<Result<Values, String>> {
    let mut format = ReaderBuilder::new();
    format.delimiter(separator).has_headers(false).flexible(true).trim(Trim::All);
    let rows = format.from_reader(text.as_bytes()).into_records().flatten();
    let mut rows = rows.filter(|row| row.iter().any(|cell| !cell.is_empty()));
    let is_header = |row: &StringRecord| {
        !row.as_slice().contains('=') && row.iter().any(|name| plain(name) == "accesskeyid")
    };
    let names = rows.find(is_header)?;
    Some(match &Vec::from_iter(rows)[..] {
        [values] if values.len() == names.len() => {
            let pairs = names.iter().zip(values).filter(|(_, value)| !value.is_empty());
            Ok(pairs.map(|(name, value)| (plain(name), unquoted(value).to_owned())).collect())
        }
        _ => Err("must have one row below its header, with a cell for each column".to_owned()),
    })
}

/// Makes one name of `export AWS_ACCESS_KEY_ID`, `aws_access_key_id` and `Access key ID`.
fn plain(name: &str) -> String {
    let mut name = name.to_ascii_lowercase();
    name.retain(|c| c.is_ascii_alphanumeric());
    let prefixes = ["export", "aws", "azurestorage"];
    prefixes.iter().fold(&*name, |name, it| name.strip_prefix(it).unwrap_or(name)).to_owned()
}

fn unquoted(value: &str) -> &str {
    let value = value.trim();
    let inside = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        let both = Keys::read(file.path()).and_then(|keys| {
            Ok(keys.require("AWS_ACCESS_KEY_ID")? + " " + &keys.require("AWS_SECRET_ACCESS_KEY")?)
        });
        both.map_err(|error| error.problem.replace(&format!("{} ", file.path().display()), ""))
    }

    #[test]
    fn a_file_means_the_same_however_it_was_saved() {
        for text in [
            "aws_access_key_id=ID\naws_secret_access_key=s/+=",
            "\u{feff}[Default]\r\n  AWS_Access_Key_Id = ID \r\n\r\n# old\r\naws_secret_access_key\t= s/+=\r\n",
            "[default]\naws_access_key_id=ID\naws_secret_access_key=s/+=\n[b]\naws_access_key_id=B",
            "; ours\n[profile logs]\nregion=x\naws_access_key_id=ID\naws_secret_access_key=s/+=",
            "export AWS_ACCESS_KEY_ID=\"ID\"\nexport AWS_SECRET_ACCESS_KEY='s/+='\n",
            "\u{feff}Access key ID,Secret access key\r\nID,s/+=\r\n",
            "Keys of logs\n;\n\"Access key ID\";\"Secret access key\"\n\"ID\";\"s/+=\"\n;\n",
            "Access key ID\tSecret access key\nID\ts/+=",
            "User name,Password,Access key ID,Secret access key\nann,\"a,b\",ID,s/+=\n,,,\n",
            "aws_access_key_id\t= ID\naws_secret_access_key\t= s/+=",
        ] {
            assert_eq!(read(text.as_bytes()).as_deref(), Ok("ID s/+="), "{text}");
            let marked = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
            let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(read(&wide).as_deref(), Ok("ID s/+="), "{text}");
        }
    }

    #[test]
    fn a_file_that_cannot_work_says_why_without_its_values() {
        for (bytes, expected) in [
            (&b"aws_access_key_id=ID\naws_secret_access_key="[..], "has no AWS_SECRET_ACCESS_KEY"),
            (b"\nID:hunter2", "has no NAME=value in line 2"),
            (b"[a]\nk=1\n[b]\nk=2", "has several profiles, but no [default]"),
            (b"k=1\nK=2", "gives a name a second value in line 2"),
            (
                b"aws_access_key_id=ID # ours",
                "has a blank or a character beyond ASCII in AWS_ACCESS_KEY_ID",
            ),
            (b"k=1\n# f\xfcr", "cannot be read: line 2: not UTF-8; save the file as UTF-8"),
            (
                b"Password,Access key ID\na,b,ID",
                "must have one row below its header, with a cell for each column",
            ),
            (
                b"Access key ID\nID\nOTHER",
                "must have one row below its header, with a cell for each column",
            ),
            (&[b'#'; 65 << 10], "is too large for a file of keys"),
        ] {
            assert_eq!(read(bytes), Err(expected.to_owned()));
        }
    }
}
