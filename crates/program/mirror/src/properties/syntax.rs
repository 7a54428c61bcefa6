//! The syntax of Java's properties files, and of the JAAS entry in one.

use std::collections::BTreeMap;

use thalweg_text::WINDOWS_1252;

/// Only librdkafka has these keys, and in its files a backslash is an ordinary character and text is UTF-8.
const LITERAL_KEYS: [&str; 2] = ["sasl.username", "sasl.password"];

/// Every key with its last value. Kafka trims values, so this does too. A file without a byte-order mark was decoded as Java does it.
pub(super) fn entries(text: &str, is_marked: bool) -> Result<BTreeMap<String, String>, String> {
    let text = text.replace("\r\n", "\n");
    let mut lines = (1..).zip(text.split(['\n', '\r']).map(str::trim_start));
    let mut entries = BTreeMap::new();
    while let Some((number, first)) = lines.next() {
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let is_literal = LITERAL_KEYS.contains(&split(first).0);
        let (mut line, mut last) = (first.to_owned(), first);
        while !is_literal && (last.len() - last.trim_end_matches('\\').len()) % 2 == 1 {
            line.pop();
            last = lines.next().map_or("", |(_, next)| next);
            line.push_str(last);
        }
        let (key, value) = split(&line);
        let has_value = key.len() < line.trim_end().len();
        let value = match (is_literal, is_marked) {
            (false, _) => unescaped(value),
            (true, true) => Some(value.to_owned()),
            (true, false) => Some(
                String::from_utf8(WINDOWS_1252.encode(value).0.into())
                    .map_err(|_| format!("line {number}: {key} is not UTF-8"))?,
            ),
        };
        let (key, value) = unescaped(key).zip(value).ok_or_else(|| {
            format!("line {number} has a malformed \\u escape: write a backslash as \\\\")
        })?;
        // A stray line may be a piece of a password or of a private key.
        let is_name =
            has_value && key.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '.' | '_' | '-'));
        entries
            .insert(if is_name { key } else { format!("line {number}") }, value.trim().to_owned());
    }
    Ok(entries)
}

/// None of Kafka's keys has an escaped separator.
fn split(line: &str) -> (&str, &str) {
    let (key, rest) = line.split_at(line.find(['=', ':', ' ', '\t', '\x0c']).unwrap_or(line.len()));
    (key, rest.trim_start().strip_prefix(['=', ':']).unwrap_or(rest))
}

fn unescaped(text: &str) -> Option<String> {
    // Two escapes may be the halves of one character.
    let (mut units, mut characters) = (Vec::new(), text.chars());
    while let Some(mut character) = characters.next() {
        if character == '\\' {
            let Some(escaped) = characters.next() else { break };
            if escaped == 'u' {
                let (digits, rest) = characters.as_str().split_at_checked(4)?;
                units.push(u16::from_str_radix(digits, 16).ok()?);
                characters = rest.chars();
                continue;
            }
            character = after_backslash(escaped);
        }
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}

fn after_backslash(character: char) -> char {
    match character {
        't' => '\t',
        'n' => '\n',
        'r' => '\r',
        'f' => '\x0c',
        other => other,
    }
}

/// The user and password of `MODULE required NAME=VALUE ...;`. An error completes "sasl.jaas.config ...".
pub(super) fn credentials(jaas: &str) -> Result<(String, String), &'static str> {
    let (module, mut options) = login_module(jaas).ok_or(
        "is not one entry like `MODULE required username=\"...\" password=\"...\";`: if it has \
         several lines, end all but the last with a backslash",
    )?;
    if !module.ends_with(".PlainLoginModule") && !module.ends_with(".ScramLoginModule") {
        return Err(
            "has an unsupported login module: only PlainLoginModule and ScramLoginModule work, not Kerberos, IAM or OAuth",
        );
    } else if options.get("tokenauth").is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        return Err("has a delegation token, which is not supported");
    }
    let mut take = |name| match options.remove(name) {
        None => Err("needs a username and a password"),
        // The client would trim it, and then fail to log in.
        Some(value) if value.trim() != value => Err(
            "has a username or password that begins or ends with a space, which is not supported",
        ),
        Some(value) => Ok(value),
    };
    Ok((take("username")?, take("password")?))
}

fn login_module(mut rest: &str) -> Option<(String, BTreeMap<String, String>)> {
    let (module, _flag, mut options) = (word(&mut rest)?, word(&mut rest)?, BTreeMap::new());
    while rest.trim() != ";" {
        let name = word(&mut rest)?;
        rest = rest.trim_start().strip_prefix('=')?;
        options.insert(name, word(&mut rest)?);
    }
    Some((module, options))
}

/// Takes a word, or a text in either kind of quotes, off the front.
fn word(rest: &mut &str) -> Option<String> {
    let text = rest.trim_start();
    let (mut characters, mut word) = (text.chars(), String::new());
    let quote @ ('"' | '\'') = characters.next()? else {
        let (word, after) =
            text.split_at(text.find(|c: char| c.is_whitespace() || "=;".contains(c))?);
        *rest = after;
        return (!word.is_empty()).then(|| word.to_owned());
    };
    loop {
        match characters.next()? {
            '\\' => word.push(after_backslash(characters.next()?)),
            character if character == quote => break,
            character => word.push(character),
        }
    }
    *rest = characters.as_str();
    Some(word)
}
