//! Applies the security metadata to clients: credentials, rights, quotas and audit.
