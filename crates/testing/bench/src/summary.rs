//! Medians, ranges and ratios of several rounds, as Markdown.

use std::fmt;

/// One column.
pub(crate) struct Figure<T> {
    pub(crate) name: &'static str,
    pub(crate) of: fn(&T) -> Option<f64>,
    pub(crate) decimals: usize,
}

impl<T> Figure<T> {
    fn spread(&self, outcomes: &[T]) -> Spread {
        Spread { values: outcomes.iter().filter_map(self.of).collect(), decimals: self.decimals }
    }

    /// Compares the outcomes of the same round, so that changes in the machine's speed cancel out.
    fn ratios(&self, dividends: &[T], divisors: &[T]) -> Spread {
        let ratio = |(dividend, divisor)| Some((self.of)(dividend)? / (self.of)(divisor)?);
        let ratios = dividends.iter().zip(divisors).filter_map(ratio);
        Spread { values: ratios.filter(|ratio| ratio.is_finite()).collect(), decimals: 2 }
    }
}

/// A name, and an outcome for each round.
pub(crate) type Row<T> = (&'static str, Vec<T>);

/// A table with a line for each row, and the ratios of the first row to each other one.
pub(crate) fn section<T>(
    f: &mut fmt::Formatter<'_>,
    title: &str,
    figures: &[Figure<T>],
    rows: &[Row<T>],
) -> fmt::Result {
    let names: Vec<_> = figures.iter().map(|figure| figure.name).collect();
    writeln!(f, "| {title} | {} |\n|---|{}", names.join(" | "), "---|".repeat(names.len()))?;
    let mut line = |name: &str, cell: &dyn Fn(&Figure<T>) -> Spread| {
        let cells: Vec<_> = figures.iter().map(|figure| cell(figure).to_string()).collect();
        writeln!(f, "| {name} | {} |", cells.join(" | "))
    };
    for (name, outcomes) in rows {
        line(name, &|figure| figure.spread(outcomes))?;
    }
    let Some(((first, dividends), others)) = rows.split_first() else { return Ok(()) };
    for (other, divisors) in others {
        line(&format!("{first} ÷ {other}"), &|figure| figure.ratios(dividends, divisors))?;
    }
    Ok(())
}

/// Whether a figure of this name is one for which more is better.
pub(crate) fn is_rate(name: &str) -> bool {
    name.ends_with("MB/s") || name.ends_with("records/s")
}

/// The middle value, or the upper of the two in the middle.
pub(crate) fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut sorted: Vec<_> = values.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied()
}

/// Prints as `median (least-most)`.
pub(crate) struct Spread {
    pub(crate) values: Vec<f64>,
    pub(crate) decimals: usize,
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (decimals, values) = (self.decimals, || self.values.iter().copied());
        let (Some(least), Some(median), Some(most)) =
            (values().reduce(f64::min), median(values()), values().reduce(f64::max))
        else {
            return write!(f, "-");
        };
        match self.values.len() {
            1 => write!(f, "{median:.decimals$}"),
            _ => write!(f, "{median:.decimals$} ({least:.decimals$}-{most:.decimals$})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spread_shows_the_middle_and_both_ends() {
        let shown = |values: &[f64]| Spread { values: values.to_vec(), decimals: 1 }.to_string();
        assert_eq!(shown(&[3.0, 1.0, 2.0]), "2.0 (1.0-3.0)");
        assert_eq!(shown(&[3.0]), "3.0");
        assert_eq!(shown(&[]), "-");
    }
}
