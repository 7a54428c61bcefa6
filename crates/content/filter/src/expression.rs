//! A CEL expression over a record, within a budget.
//!
//! The interpreter has no budget of its own, so [`check`] admits only expressions that build no lists, maps or longer strings. Without a
//! loop, the work is then linear in the record. Each step of a loop asks for the variable [`IN_BUDGET`], which watches the thread's time.
//! [`patterns`] have a budget of their own.

mod characters;
mod check;
mod json;
mod patterns;
mod values;

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use cel::common::types::{CelBool, CelInt};
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use cel::parser::PrattParser;
use cel::{Context, Env, ExecutionError, IdedExpr, Value};
use rustix::time::{ClockId, clock_gettime};
use thalweg_record::Record;
use thalweg_schema::framing::Part;
use thalweg_types::PartitionIndex;

use crate::{Decoders, Invalid};
use patterns::Patterns;
use values::Wanted;

const EXPRESSION_BYTES_MAX: usize = 2048;

/// Processor time for the loops over one record.
const LOOP_TIME_MAX: Duration = Duration::from_millis(20);

/// The number of steps between two readings of the clock, each of which costs a system call.
const STEPS_PER_LOOK: u32 = 8;

/// No expression can spell this name.
const IN_BUDGET: &str = "@in_budget";

/// The longest reason for an error. A reason may quote the record.
const REASON_CHARACTERS_MAX: usize = 200;

static ENVIRONMENT: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut environment = Env::stdlib();
    cel::extensions::strings(&mut environment).expect("it is added once");
    Arc::new(environment)
});

pub(crate) struct Expression {
    tree: IdedExpr,
    functions: Context<'static, 'static>,
    patterns: Patterns,
    reads: Reads,
}

/// What an expression reads of a record. Nothing else is decoded.
#[derive(Default)]
struct Reads {
    key: Option<Wanted>,
    value: Option<Wanted>,
    headers: Option<Wanted>,
}

/// Why an expression has no result for a record.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum Undecided {
    #[error("{}", .0.to_string().chars().take(REASON_CHARACTERS_MAX).collect::<String>())]
    Failed(ExecutionError),
    #[error("the result is of type {0}, and not true or false")]
    NoVerdict(String),
    #[error("the record needs more time or memory than one record may take")]
    OverBudget,
}

/// The variables of one record.
struct Variables<'a> {
    key: Option<Box<dyn Val + 'a>>,
    value: Option<Box<dyn Val + 'a>>,
    headers: Option<Box<dyn Val + 'a>>,
    partition: CelInt,
    offset: CelInt,
    timestamp_ms: CelInt,
    budget: LoopBudget,
}

#[derive(Default)]
struct LoopBudget {
    steps: AtomicU32,
    began: OnceLock<Duration>,
    spent: OnceLock<()>,
}

impl Expression {
    pub(crate) fn new(text: &str) -> Result<Self, Invalid> {
        Invalid::check_length("expression", text, EXPRESSION_BYTES_MAX)?;
        let parser = PrattParser::new().max_recursion_depth(check::DEPTH_MAX);
        let mut tree = parser.parse(text).map_err(|failed| {
            let first = failed.errors.first().map(|error| (error.pos.1, error.msg.clone()));
            let (column, reason) = first.unwrap_or_default();
            Invalid::Syntax { column, reason }
        })?;
        let mut functions = Context::with_env(Arc::clone(&ENVIRONMENT));
        let patterns = Patterns::default();
        let reads = check::admit(&mut tree, &mut functions, &patterns)?;
        Ok(Self { tree, functions, patterns, reads })
    }

    pub(crate) fn evaluate(
        &self,
        partition: PartitionIndex,
        record: &Record<'_>,
        decoders: &Decoders,
    ) -> Result<bool, Undecided> {
        let read = |part, wanted: &Option<Wanted>| {
            wanted
                .as_ref()
                .map(|wanted| values::payload(part, record, wanted, decoders))
                .transpose()
        };
        let headers = self.reads.headers.as_ref();
        let variables = Variables {
            key: read(Part::Key, &self.reads.key)?,
            value: read(Part::Value, &self.reads.value)?,
            headers: headers.map(|wanted| values::headers(record, wanted)).transpose()?,
            partition: i64::from(partition.0).into(),
            offset: record.offset.0.into(),
            timestamp_ms: record.timestamp.0.into(),
            budget: LoopBudget::default(),
        };
        let mut scope = self.functions.new_inner_scope();
        scope.set_variable_resolver(&variables);
        self.patterns.begin_record();
        let result = Value::resolve_val(&self.tree, &scope);
        if variables.budget.spent.get().is_some() || self.patterns.is_spent() {
            return Err(Undecided::OverBudget);
        }
        let result = result.map_err(Undecided::Failed)?;
        let verdict = result.downcast_ref::<CelBool>().map(|verdict| *verdict.inner());
        verdict.ok_or_else(|| Undecided::NoVerdict(result.get_type().name().to_owned()))
    }
}

impl VariableResolver for Variables<'_> {
    fn resolve<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        Some(CowVal::Borrowed(match name {
            "key" => self.key.as_deref()?,
            "value" => self.value.as_deref()?,
            "headers" => self.headers.as_deref()?,
            "partition" => &self.partition,
            "offset" => &self.offset,
            "timestamp_ms" => &self.timestamp_ms,
            IN_BUDGET => return Some(CowVal::owned(CelBool::from(self.budget.step()))),
            _ => return None,
        }))
    }
}

impl LoopBudget {
    /// Counts one step. Returns false once the budget is spent.
    fn step(&self) -> bool {
        if (self.steps.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(STEPS_PER_LOOK) {
            // The thread's own time, so that a busy machine changes no result.
            let now = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
            if now.saturating_sub(*self.began.get_or_init(|| now)) > LOOP_TIME_MAX {
                self.spent.get_or_init(|| ());
            }
        }
        self.spent.get().is_none()
    }
}
