//! Decisions, compared with a model that goes through all rules.
