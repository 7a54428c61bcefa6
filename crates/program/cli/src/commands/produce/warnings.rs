//! Warnings about the input. Each is given only for the first line that deserves it.

#[derive(Debug, Default)]
pub(super) struct Warnings {
    /// A file is read twice, and only the second pass warns.
    is_quiet: bool,
    given: Vec<&'static str>,
}

impl Warnings {
    pub(super) fn quiet() -> Self {
        Self { is_quiet: true, given: Vec::new() }
    }

    /// `what` completes a sentence that begins with the line.
    pub(super) fn give(&mut self, line_number: u64, what: &'static str) {
        self.give_with(line_number, what, "");
    }

    pub(super) fn give_with(&mut self, line_number: u64, what: &'static str, sequel: &str) {
        if self.would_give(what) {
            eprintln!("thalweg: line {line_number} {what}{sequel}");
            self.given.push(what);
        }
    }

    pub(super) fn would_give(&self, what: &'static str) -> bool {
        !self.is_quiet && !self.given.contains(&what)
    }
}
