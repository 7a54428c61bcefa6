//! Finds a claim by the name that a setting gives it.
//!
//! | setting | finds |
//! |---|---|
//! | `groups`, `https://example.com/groups` | the claim of that name |
//! | `resource_access.my.app.roles` | nested claims, whose own names may contain dots |
//! | `$.realm_access.roles[*]`, `$['a.b']["c"]`, `$.[a].[b]` | the same in JSONPath, without filters and other wildcards |

use serde_json::Value;

/// A setting that begins like JSONPath, but is not a plain path.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a path to one claim; write it like a.b, $.a.b or $['a']['b']")]
pub struct PathError(String);

pub(super) fn check(path: &str) -> Result<(), PathError> {
    if is_json_path(path) && steps(path).is_none() {
        Err(PathError(path.to_owned()))
    } else {
        Ok(())
    }
}

pub(super) fn find<'a>(claims: &'a Value, path: &str) -> Option<&'a Value> {
    if is_json_path(path) {
        steps(path)?.into_iter().try_fold(claims, |object, name| object.get(name))
    } else {
        find_dotted(claims, path)
    }
}

/// Whether the issuer says that it has left the claim out, as Entra ID does with more than 200 groups. `_claim_names` is from OpenID
/// Connect Core, section 5.6.2.
pub(super) fn is_withheld(claims: &Value, path: &str) -> bool {
    let first = names(path).first().copied().unwrap_or_default();
    let elsewhere = &claims["_claim_names"];
    let is_elsewhere = |name| elsewhere.get(name).is_some();
    let has_groups = claims.get("hasgroups").is_some_and(|has| *has != false && *has != "false");
    is_elsewhere(first)
        || first.split('.').next().is_some_and(is_elsewhere)
        || (first == "groups" && has_groups)
}

pub(super) fn is_scope(path: &str) -> bool {
    matches!(names(path)[..], ["scope" | "scp"])
}

/// A setting that is not JSONPath counts as one name.
fn names(path: &str) -> Vec<&str> {
    steps(path).unwrap_or_else(|| vec![path])
}

fn is_json_path(path: &str) -> bool {
    path.starts_with("$.") || path.starts_with("$[")
}

fn find_dotted<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    object.get(path).or_else(|| {
        let mut splits = path.match_indices('.').map(|(at, _)| (&path[..at], &path[at + 1..]));
        splits.find_map(|(name, rest)| find_dotted(object.get(name)?, rest))
    })
}

/// The names along a JSONPath.
fn steps(path: &str) -> Option<Vec<&str>> {
    let path = path.strip_prefix('$')?;
    let (mut rest, mut names) = (path.strip_suffix("[*]").unwrap_or(path), Vec::new());
    while !rest.is_empty() {
        let (name, after) = match rest.strip_prefix('.').unwrap_or(rest).strip_prefix('[') {
            Some(inner) => inner.split_once(']').map(|(name, after)| (unquoted(name), after))?,
            None => {
                let name = rest.strip_prefix('.')?;
                let (name, after) = name.split_at(name.find(['.', '[']).unwrap_or(name.len()));
                (Some(name).filter(|name| is_plain(name)), after)
            }
        };
        names.push(name?);
        rest = after;
    }
    (!names.is_empty()).then_some(names)
}

fn unquoted(name: &str) -> Option<&str> {
    let within = |quote| name.strip_prefix(quote)?.strip_suffix(quote);
    let quoted = within('\'').or_else(|| within('"')).filter(|name| !name.contains(['\'', '"']));
    // A number is an index.
    quoted.or_else(|| Some(name).filter(|name| is_plain(name) && name.parse::<i64>().is_err()))
}

fn is_plain(name: &str) -> bool {
    !name.is_empty() && !name.contains(['*', '?', '(', '@', ',', '\'', '"'])
}
