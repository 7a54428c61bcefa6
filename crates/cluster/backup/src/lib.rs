//! Backups, sweeps and restores.
