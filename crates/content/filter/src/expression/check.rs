//! Validates an expression: all names are known, no value can grow, and loops count their steps. Notes which parts of a record it reads.

use cel::common::ast::{CallExpr, ComprehensionExpr, Expr, LiteralValue, operators};
use cel::common::types::{CelBool, CelDouble, CelInt, CelString, CelUInt};
use cel::common::value::CowVal;
use cel::{Context, ExecutionError, FunctionContext, IdedExpr};

use super::{IN_BUDGET, Patterns, Reads};
use crate::Invalid;

/// The interpreter recurses, so this bounds its stack.
pub(super) const DEPTH_MAX: u16 = 32;

/// The number of calls is limited because each call may read a whole record.
const CALLS_MAX: usize = 64;

const VARIABLES: [&str; 6] = ["key", "value", "headers", "partition", "offset", "timestamp_ms"];

/// For comparisons such as `type(value) == map`.
const TYPES: [&str; 9] =
    ["bool", "bytes", "double", "int", "list", "map", "null_type", "string", "uint"];

const FUNCTIONS: [&str; 16] = [
    "contains",
    "startsWith",
    "endsWith",
    "matches",
    "size",
    "lowerAscii",
    "upperAscii",
    "trim",
    "substring",
    "bool",
    "bytes",
    "double",
    "int",
    "string",
    "uint",
    "type",
];

/// It stands in for `+`, which would also join strings and lists.
const ADD_NUMBERS: &str = "@add";

type Function = Box<
    dyn for<'a, 'b> Fn(&mut FunctionContext<'a, 'b>) -> Result<CowVal<'a, 'b>, ExecutionError>
        + Send
        + Sync,
>;

struct Walk<'a> {
    functions: &'a mut Context<'static, 'static>,
    patterns: &'a Patterns,
    reads: Reads,
    /// The variables of the loops that enclose the current node.
    loop_variables: Vec<String>,
    depth: u16,
    call_count: usize,
}

/// Adds a function for each pattern in `tree`, so that patterns are compiled once.
pub(super) fn admit(
    tree: &mut IdedExpr,
    functions: &mut Context<'static, 'static>,
    patterns: &Patterns,
) -> Result<Reads, Invalid> {
    let added = functions.add_function(ADD_NUMBERS, Box::new(add_numbers) as Function);
    added.map_err(|error| unsupported(error.to_string()))?;
    let (reads, loop_variables) = Default::default();
    let mut walk = Walk { functions, patterns, reads, loop_variables, depth: 0, call_count: 0 };
    walk.node(tree, Vec::new())?;
    Ok(walk.reads)
}

impl Walk<'_> {
    /// `path` holds the members that are taken from this node's value, the last one first.
    fn node(&mut self, node: &mut IdedExpr, mut path: Vec<String>) -> Result<(), Invalid> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(unsupported(format!("is nested more than {DEPTH_MAX} levels deep")));
        }
        match &mut node.expr {
            Expr::Literal(_) => {}
            Expr::Ident(name) => self.name(name, path)?,
            Expr::Select(select) => {
                path.push(select.field.clone());
                self.node(&mut select.operand, path)?;
            }
            Expr::Call(call) => self.call(call, path)?,
            Expr::Comprehension(each) => self.each(each)?,
            Expr::List(list) if list.elements.iter().all(is_literal) => {}
            Expr::List(_) | Expr::Map(_) | Expr::Struct(_) | Expr::Unspecified => {
                return Err(unsupported(
                    "builds a list or map; only lists of constants are allowed",
                ));
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn name(&mut self, name: &str, path: Vec<String>) -> Result<(), Invalid> {
        let wanted = match name {
            _ if self.loop_variables.iter().any(|variable| variable == name) => return Ok(()),
            "key" => &mut self.reads.key,
            "value" => &mut self.reads.value,
            "headers" => &mut self.reads.headers,
            _ if VARIABLES.contains(&name) || TYPES.contains(&name) => return Ok(()),
            _ => {
                return Err(unsupported(format!(
                    "names {name}, which is none of {}; a field is written value.{name}, and text \
                     goes in quotes",
                    VARIABLES.join(", ")
                )));
            }
        };
        wanted.get_or_insert_default().add(path);
        Ok(())
    }

    fn call(&mut self, call: &mut CallExpr, mut path: Vec<String>) -> Result<(), Invalid> {
        self.call_count += 1;
        if self.call_count > CALLS_MAX {
            return Err(unsupported(format!("has more than {CALLS_MAX} operators and functions")));
        }
        match (call.func_name.as_str(), call.args.as_mut_slice()) {
            (operators::INDEX, [operand, index]) => {
                if let Some(member) = string_in(index) {
                    path.push(member.to_owned());
                    return self.node(operand, path);
                }
            }
            (operators::ADD, _) => call.func_name = ADD_NUMBERS.to_owned(),
            ("matches", _) => self.compile_pattern(call)?,
            (name, _) if name.starts_with(['_', '@', '!', '-']) || FUNCTIONS.contains(&name) => {}
            (name, _) => {
                let known = FUNCTIONS.join(", ");
                return Err(unsupported(format!(
                    "calls {name}, which is none of has, exists, exists_one, all, {known}"
                )));
            }
        }
        let mut operands = call.target.as_deref_mut().into_iter().chain(&mut call.args);
        operands.try_for_each(|operand| self.node(operand, Vec::new()))
    }

    fn compile_pattern(&mut self, call: &mut CallExpr) -> Result<(), Invalid> {
        let last = call.args.pop();
        call.args.extend(call.target.take().map(|target| *target));
        let Some(pattern) = last.as_ref().and_then(string_in).filter(|_| call.args.len() == 1)
        else {
            return Err(unsupported("calls matches without one pattern in quotes"));
        };
        let (number, patterns) = (self.patterns.add(pattern)?, self.patterns.clone());
        let matches: Function = Box::new(move |call| {
            let text = call.args.first().and_then(|text| text.downcast_ref::<CelString<'_>>());
            let text = text.ok_or_else(|| ExecutionError::function_error("matches", "not text"))?;
            Ok(CowVal::owned(CelBool::from(patterns.matches(number, text.inner()))))
        });
        call.func_name = format!("@matches{}", self.call_count);
        let added = self.functions.add_function(&call.func_name, matches);
        added.map_err(|error| unsupported(error.to_string()))
    }

    fn each(&mut self, each: &mut ComprehensionExpr) -> Result<(), Invalid> {
        if !is_literal(&each.accu_init) {
            return Err(unsupported("builds a list with map or filter; use exists or all"));
        }
        self.node(&mut each.iter_range, Vec::new())?;
        let outer_count = self.loop_variables.len();
        self.loop_variables.extend([each.iter_var.clone(), each.accu_var.clone()]);
        self.node(&mut each.loop_step, Vec::new())?;
        self.loop_variables.truncate(outer_count);
        let in_budget = IdedExpr { id: 0, expr: Expr::Ident(IN_BUDGET.to_owned()) };
        let goes_on = vec![in_budget, std::mem::take(&mut each.loop_cond)];
        each.loop_cond = called(operators::LOGICAL_AND, goes_on);
        Ok(())
    }
}

fn add_numbers<'a, 'b>(
    call: &mut FunctionContext<'a, 'b>,
) -> Result<CowVal<'a, 'b>, ExecutionError> {
    let refusal = || ExecutionError::function_error("+", "it adds only numbers");
    let [left, right] = &call.args[..] else { return Err(refusal()) };
    let is_number = left.downcast_ref::<CelInt>().is_some()
        || left.downcast_ref::<CelUInt>().is_some()
        || left.downcast_ref::<CelDouble>().is_some();
    let adder = left.as_adder().filter(|_| is_number).ok_or_else(refusal)?;
    Ok(CowVal::Owned(adder.add(right.as_ref())?.into_owned()))
}

fn called(function: &str, args: Vec<IdedExpr>) -> IdedExpr {
    let call = CallExpr { func_name: function.to_owned(), target: None, args };
    IdedExpr { id: 0, expr: Expr::Call(call) }
}

fn is_literal(node: &IdedExpr) -> bool {
    matches!(node.expr, Expr::Literal(_))
}

fn string_in(node: &IdedExpr) -> Option<&str> {
    match &node.expr {
        Expr::Literal(LiteralValue::String(text)) => Some(text.inner()),
        _ => None,
    }
}

fn unsupported(what: impl Into<String>) -> Invalid {
    Invalid::Unsupported(what.into())
}
