//! A group's figures as Markdown: a line for each, with every system's median, the ratios within rounds and the machine's ceiling.

use std::collections::BTreeMap;

use super::ceilings::{Ceiling, Ceilings};
use crate::summary::{Spread, is_rate, median};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Figure {
    pub(super) name: &'static str,
    pub(super) decimals: usize,
    pub(super) ceiling: Option<Ceiling>,
}

/// What one system did in one case and round. A value that is not a number is left out of the table.
pub(super) type Readings = Vec<(Figure, f64)>;

pub(super) struct Table {
    /// Ratios divide the first by each of the others.
    systems: Vec<&'static str>,
    rows: Vec<Row>,
}

struct Row {
    case: String,
    figure: Figure,
    /// By system, then by round. A round that failed is missing.
    values: Vec<BTreeMap<usize, f64>>,
}

impl Figure {
    pub(super) const fn new(name: &'static str, decimals: usize) -> Self {
        Self { name, decimals, ceiling: None }
    }

    pub(super) const fn under(self, ceiling: Ceiling) -> Self {
        Self { ceiling: Some(ceiling), ..self }
    }

    pub(super) fn is_rate(&self) -> bool {
        is_rate(self.name)
    }

    fn show(&self, value: f64) -> String {
        format!("{value:.*}", self.decimals)
    }
}

/// All readings on one line.
pub(super) fn line(readings: &Readings) -> String {
    let show = |(figure, value): &(Figure, f64)| format!("{} {}", figure.show(*value), figure.name);
    readings.iter().map(show).collect::<Vec<_>>().join("; ")
}

impl Table {
    pub(super) fn new(systems: impl IntoIterator<Item = &'static str>) -> Self {
        Self { systems: systems.into_iter().collect(), rows: Vec::new() }
    }

    pub(super) fn add(&mut self, case: &str, system: usize, round: usize, readings: &Readings) {
        for &(figure, value) in readings.iter().filter(|(_, value)| value.is_finite()) {
            let known = self.rows.iter().position(|row| row.case == case && row.figure == figure);
            let index = known.unwrap_or_else(|| {
                let values = vec![BTreeMap::new(); self.systems.len()];
                self.rows.push(Row { case: case.to_owned(), figure, values });
                self.rows.len() - 1
            });
            self.rows[index].values[system].insert(round, value);
        }
    }

    /// Without the columns that would be empty.
    pub(super) fn markdown(&self, title: &str, ceilings: Option<&Ceilings>) -> String {
        let column = |name: &str, cell: &dyn Fn(&Row) -> Option<String>| {
            let cells = self.rows.iter().map(|row| cell(row).unwrap_or_default());
            [name.to_owned(), "---".to_owned()].into_iter().chain(cells).collect::<Vec<_>>()
        };
        let mut cases = column(title, &|row| Some(row.case.clone()));
        for index in (3..cases.len()).rev() {
            if cases[index] == cases[index - 1] {
                cases[index].clear();
            }
        }
        let mut columns = vec![cases, column("figure", &|row| Some(row.figure.name.to_owned()))];
        for (system, name) in self.systems.iter().enumerate() {
            columns.push(column(name, &|row| row.median(system)));
            if system > 0 {
                let name = format!("{} ÷ {name}", self.systems[0]);
                columns.push(column(&name, &|row| row.ratios(system)));
            }
        }
        columns.push(column("ceiling", &|row| Some(ceilings?.cell(row.figure.ceiling?))));
        columns.retain(|cells| cells[2..].iter().any(|cell| !cell.is_empty()));
        let line = |index: usize| {
            let cells: Vec<_> = columns.iter().map(|cells| cells[index].as_str()).collect();
            format!("| {} |\n", cells.join(" | "))
        };
        (0..columns.first().map_or(0, Vec::len)).map(line).collect()
    }
}

impl Row {
    fn median(&self, system: usize) -> Option<String> {
        median(self.values[system].values().copied()).map(|value| self.figure.show(value))
    }

    /// Within each round, so that changes in the machine's speed cancel out. A divisor that prints as zero is noise, and gives no ratio.
    fn ratios(&self, system: usize) -> Option<String> {
        let divisor_min = 0.5 / 10_f64.powi(self.figure.decimals as i32);
        let ratios = self.values[0].iter().filter_map(|(round, dividend)| {
            Some(dividend / self.values[system].get(round).filter(|value| **value >= divisor_min)?)
        });
        let values: Vec<_> = ratios.collect();
        (!values.is_empty()).then(|| Spread { values, decimals: 2 }.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Figure = Figure::new("MB/s", 0);
    const READS: Figure = Figure::new("reads", 2);

    #[test]
    fn ratios_pair_the_same_rounds_also_when_one_failed() {
        let mut table = Table::new(["A", "B"]);
        for (round, rate) in [100.0, 300.0, 200.0, 400.0].into_iter().enumerate() {
            table.add("case", 0, round, &vec![(RATE, rate), (READS, 1.0)]);
        }
        for (round, rate) in [(1, 100.0), (2, 400.0), (3, 200.0)] {
            table.add("case", 1, round, &vec![(RATE, rate), (READS, 0.001)]);
        }
        let expected = "| title | figure | A | B | A ÷ B |\n\
                        | --- | --- | --- | --- | --- |\n\
                        | case | MB/s | 300 | 200 | 2.00 (0.50-3.00) |\n\
                        |  | reads | 1.00 | 0.00 |  |\n";
        assert_eq!(table.markdown("title", None), expected);
    }

    #[test]
    fn a_system_without_figures_has_no_columns() {
        let mut table = Table::new(["A", "B"]);
        assert_eq!(table.markdown("title", None), "");
        table.add("case", 0, 0, &vec![(RATE, 7.0), (READS, f64::NAN)]);
        let expected = "| title | figure | A |\n| --- | --- | --- |\n| case | MB/s | 7 |\n";
        assert_eq!(table.markdown("title", None), expected);
    }
}
