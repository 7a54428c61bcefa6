//! The server on disks that run full, fail, were tampered with or belong to another.

mod full;
mod hosting;
mod open_files;
mod rot;
mod strangers;
