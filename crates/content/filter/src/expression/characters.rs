//! Rewrites a pattern so that `.` and classes match whole characters.
//!
//! The program has no Unicode tables for `\w`, `\b` and `(?i)`, so patterns are compiled for bytes. Only the parts that can match beyond ASCII
//! are switched to Unicode, where they need no table.

use std::str::Chars;

pub(super) fn by_characters(pattern: &str) -> String {
    let (mut rewritten, mut rest) = (String::new(), pattern.chars());
    while let Some(character) = rest.next() {
        match character {
            '.' => rewritten.push_str("(?u:.)"),
            '[' => rewritten.push_str(&class(&mut rest)),
            '\\' => match rest.next() {
                Some(name @ ('D' | 'S' | 'W')) => {
                    rewritten.push_str(&class(&mut format!(r"\{name}]").chars()));
                }
                other => rewritten.extend(Some('\\').into_iter().chain(other)),
            },
            _ => rewritten.push(character),
        }
    }
    rewritten
}

/// Reads a class from behind its opening bracket. It is written twice: for its members within ASCII, and for the others.
fn class(rest: &mut Chars<'_>) -> String {
    let (mut narrow, mut wide) = (String::from("["), String::from("["));
    let (mut depth, mut is_wide) = (1, false);
    // A closing bracket is an ordinary member if it comes first.
    let (mut is_first, mut may_negate) = (true, true);
    while depth > 0 {
        let Some(character) = rest.next() else { return narrow };
        let name = if character == '\\' { rest.next() } else { None };
        let member: String = Some(character).into_iter().chain(name).collect();
        match character {
            '[' => depth += 1,
            ']' if !is_first => depth -= 1,
            _ => {}
        }
        (is_first, may_negate) =
            (character == '[' || (character == '^' && may_negate), character == '[');
        is_wide |= !member.is_ascii() || character == '^' || matches!(name, Some('D' | 'S' | 'W'));
        narrow.push_str(if member.is_ascii() { &member } else { r"\xFF" });
        wide.push_str(match name {
            Some('d') => "[:digit:]",
            Some('D') => "[:^digit:]",
            Some('s') => "[:space:]",
            Some('S') => "[:^space:]",
            Some('w') => "[:word:]",
            Some('W') => "[:^word:]",
            _ => &member,
        });
    }
    if is_wide { format!("(?:[{narrow}&&[:ascii:]]|(?u-i:[{wide}&&[:^ascii:]]))") } else { narrow }
}
