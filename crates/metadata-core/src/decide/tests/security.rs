//! Changes of users, rules, roles, quotas and the mode.
