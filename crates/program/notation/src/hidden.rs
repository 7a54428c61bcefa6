//! Characters in other people's text that must be shown as escapes.

/// Whether the character controls a terminal, is invisible, or reorders the text around it.
pub fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

/// `text` with its hidden characters as escapes, except those in `kept`.
pub fn escaped(text: &str, kept: &[char]) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if is_hidden(character) && !kept.contains(&character) {
            shown.extend(character.escape_default())
        } else {
            shown.push(character)
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_codes_and_reordering_marks_are_shown() {
        assert_eq!(escaped("ä\u{1b}[2K\u{202e}b\n\t", &['\n']), "ä\\u{1b}[2K\\u{202e}b\n\\t");
    }
}
