//! A plain table: no frame, a heading in capitals, columns two spaces apart.
//!
//! In a pipe each row is one line, so that `awk` and `cut` work on it. On a terminal the columns that do not fit go below their row.

use comfy_table::{ContentArrangement, Table, presets};

use crate::commands::consume::render::text;

const GAP: u16 = 2;

pub(crate) fn table(heading: &[&str], rows: Vec<Vec<String>>) -> String {
    let terminal = Table::new().width().filter(|width| *width > 0);
    fitted(heading, &rows, terminal.map_or(usize::MAX, usize::from))
}

fn fitted(heading: &[&str], rows: &[Vec<String>], width: usize) -> String {
    let mut end = 0;
    let widths = first_columns(heading, rows, heading.len()).column_max_content_widths();
    let fits = |column: &&u16| {
        end += usize::from(**column) + usize::from(GAP);
        end - usize::from(GAP) <= width
    };
    let kept = widths.iter().take_while(fits).count().max(1);
    let mut lines = Vec::new();
    for (number, line) in first_columns(heading, rows, kept).lines().enumerate() {
        lines.push(line.trim_end().to_owned());
        if let Some(row) = number.checked_sub(1).and_then(|index| rows.get(index)) {
            let rest = heading
                .iter()
                .zip(row)
                .skip(kept)
                .filter(|(_, cell)| !matches!(cell.as_str(), "" | "-"));
            let rest: Vec<_> =
                rest.map(|(name, cell)| format!("{name}: {}", escaped(cell))).collect();
            lines.extend(indented(&rest.join("; "), width));
        }
    }
    lines.join("\n")
}

fn first_columns(heading: &[&str], rows: &[Vec<String>], count: usize) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(heading.iter().take(count).map(|name| name.to_uppercase()));
    table.add_rows(rows.iter().map(|row| row.iter().take(count).map(|cell| escaped(cell))));
    for column in table.column_iter_mut() {
        column.set_padding((0, GAP));
    }
    table
}

/// A value that a client has set must not break the row or control the terminal.
fn escaped(cell: &str) -> String {
    text(Some(cell.as_bytes()))
}

/// Broken between words only, so that an id or an address can be copied.
fn indented(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < width => {
                line.extend([" ", word])
            }
            _ => lines.push(format!("    {word}")),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_that_do_not_fit_go_below_their_row() {
        let rows = [["orders", "3", "a=1 b=2 c=\n"], ["r", "12", ""]]
            .map(|row| row.map(str::to_owned).to_vec());
        let at = |width| fitted(&["name", "partitions", "configs"], &rows, width);
        assert_eq!(
            at(32),
            "NAME    PARTITIONS  CONFIGS\norders  3           a=1 b=2 c=\\n\nr       12"
        );
        assert_eq!(
            at(20),
            "NAME    PARTITIONS\norders  3\n    configs: a=1 b=2\n    c=\\n\nr       12"
        );
    }
}
