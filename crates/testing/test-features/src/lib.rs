//! Gives every crate the features that it has in the build of all tests.
//!
//! Cargo chooses features by the packages that a command names. So the tests of one crate would compile tokio with fewer features, and then
//! all that depends on it a second time. `scripts/dev/test CRATE` also names this package, whose dev-dependencies ask for all those features. It
//! has no tests, so none of them is compiled for its sake. `cargo xtask layers` checks that the list is complete.
