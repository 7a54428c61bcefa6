//! The committed chart against the committed tables, and tables that cannot be drawn.

use super::*;

const PAGE: &str = include_str!("../../../../../docs/reference/performance.md");
const SVG: &str = include_str!("../../../../../docs/reference/speed.svg");

fn table(rows: &str) -> String {
    format!("| load | figure | Thalweg ÷ Kafka |\n| --- | --- | --- |\n{rows}\n")
}

#[test]
fn the_committed_chart_is_drawn_from_the_committed_tables() {
    assert!(draw(PAGE).unwrap() == SVG, "speed.svg is stale; run `scripts/dev/bench chart`");
}

#[test]
fn costs_are_inverted_and_other_tables_are_skipped() {
    let rows = "| a | MB/s | **0.65** (0.58-0.78) |\n| | CPU s/GB | 0.15 |\n| | p99 ms | |";
    let page = table(rows) + "\n| b | MB/s | 9 |\n";
    let results = results::parse(&page).unwrap();
    let scores: Vec<_> = results.iter().map(|it| (it.load, it.figure, it.score)).collect();
    assert_eq!(scores, [("a", "MB/s", 65), ("a", "CPU s/GB", 666)]);
}

#[test]
fn a_row_may_have_a_ratio_to_a_flushing_kafka() {
    let page = "| load | figure | Thalweg ÷ Kafka | Thalweg ÷ flushing Kafka |\n\
                | a | MB/s | 2 | 7.5 (7-8) |\n| b | MB/s | 2 | |";
    let scores: Vec<_> = results::parse(page).unwrap().iter().map(|it| it.flushing_score).collect();
    assert_eq!(scores, [Some(750), None]);
}

#[test]
fn bad_tables_are_refused() {
    let error = |rows: &str| draw(&table(rows)).unwrap_err().to_string();
    for ratio in ["fast", "0.00", "-1", "NaN", "1e9"] {
        let row = format!("| a | CPU s/GB | {ratio} |");
        assert_eq!(error(&row), "line 3: expected a ratio from 0.01 to 100");
    }
    assert_eq!(error("| a |"), "line 3: the row has too few cells");
    assert!(error("| a | joy | 2 |").starts_with("line 3: the figure is neither"));
    assert!(error("| a | MB/s | 2 |\n| | MB/s | 3 |").starts_with("line 4: an earlier row"));
    assert!(error("").starts_with("no table has \"median ms"));
}

#[test]
fn the_best_and_the_worst_result_cannot_be_left_out() {
    for row in ["| new | MB/s | 100 |", "| new | MB/s | 0.01 |"] {
        let error = draw(&format!("{}\n{PAGE}", table(row))).unwrap_err().to_string();
        assert!(error.starts_with("line 3: the best and the worst"), "{error}");
    }
}

#[test]
fn a_missing_page_is_named() {
    let error = run(Path::new("missing.md"), Path::new("missing/chart.svg")).unwrap_err();
    assert!(error.to_string().starts_with("missing.md: "), "{error}");
}
