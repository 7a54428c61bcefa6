//! The CAs of the nodes, and their rotation.
//!
//! ```text
//!            nodes.pem     ROLE.pem   ROLE.next.pem
//!   at first  old           old
//!   add       old and new   old        new
//!   switch    old and new   new
//!   drop      new           new
//! ```
//!
//! Nodes with the files of neighbouring rows accept each other, so the files may reach them at different times. A step that was interrupted
//! can be taken again.

use std::path::{Path, PathBuf};

use thalweg_text::pem;
use thalweg_tls::{Authority, Node, NodeFiles, Role, labelled_root, roles_in};

use super::arguments::RootsStep;
use super::files::{self, NewFile};
use super::{incomplete, root};
use crate::client::Failure;

pub(super) const ALL: &str = "nodes.pem";

pub(super) fn first() -> Result<Vec<NewFile>, Failure> {
    made(Vec::new(), current)
}

pub(super) fn take(step: RootsStep, directory: &Path) -> Result<(), Failure> {
    let successors = Role::ALL.into_iter().filter(|role| directory.join(next(*role)).exists());
    let successors: Vec<_> = successors.collect();
    let refuse = |reason: &str| Err(Failure::Usage(reason.to_owned()));
    let then = match (step, successors.is_empty()) {
        (RootsStep::Add | RootsStep::Drop, false) if successors == Role::ALL => {
            return refuse("new CAs are waiting; the next step is `--roots switch`");
        }
        (RootsStep::Drop, false) => return refuse("an earlier step was interrupted; repeat it"),
        (RootsStep::Switch, true) => return refuse("there are no new CAs; run `--roots add`"),
        (RootsStep::Add, _) => {
            add(directory)?;
            "give nodes.pem to every node, then run `--roots switch`"
        }
        (RootsStep::Switch, false) => {
            switch(directory, &successors)?;
            "give each node its role's file, then run `--roots drop`"
        }
        (RootsStep::Drop, true) => {
            drop_others(directory)?;
            "give nodes.pem to every node; that ends the connections that rely on the old CAs"
        }
    };
    eprintln!("{then}");
    Ok(())
}

fn add(directory: &Path) -> Result<(), Failure> {
    let path = directory.join(ALL);
    let known = roles_in(&path).map_err(incomplete)?;
    if let Some(role) = Role::ALL.into_iter().find(|role| !known.contains(role)) {
        return Err(Failure::Usage(format!(
            "{ALL} has no CA for the role {role}, so the new file would cut those nodes off; \
             copy it from a running node"
        )));
    }
    let listed =
        pem::read(&path).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?;
    files::replace(directory, &made((listed + "\n").into(), next)?)
}

fn switch(directory: &Path, roles: &[Role]) -> Result<(), Failure> {
    for role in roles {
        check(directory, *role, directory.join(next(*role)))?;
    }
    for role in roles {
        files::move_over(&directory.join(next(*role)), &directory.join(current(*role)))?;
    }
    Ok(())
}

fn drop_others(directory: &Path) -> Result<(), Failure> {
    let mut listed = String::new();
    for role in Role::ALL {
        let path = directory.join(current(role));
        check(directory, role, path.clone())?;
        let root = Authority::load(&path, &path).map_err(incomplete)?;
        listed += &labelled_root(role, &root.root().certificate);
    }
    files::replace(directory, &[NewFile::shared(ALL, listed)])
}

/// A new CA for each role. The first file is the CA bundle: `listed` with the new CAs added.
fn made(mut listed: Vec<u8>, name: fn(Role) -> String) -> Result<Vec<NewFile>, Failure> {
    let mut new = Vec::new();
    for role in Role::ALL {
        let root = root(role.name())?;
        listed.extend(labelled_root(role, &root.root().certificate).as_bytes());
        new.push(NewFile::private(name(role), root.root().together()));
    }
    new.insert(0, NewFile::shared(ALL, listed));
    Ok(new)
}

/// Refuses a file with which a node would not start.
fn check(directory: &Path, role: Role, file: PathBuf) -> Result<(), Failure> {
    let roots = directory.join(ALL);
    let files = NodeFiles { roots, certificate: file.clone(), key: file, kept_key: None };
    Node::load(role, files).map(drop).map_err(incomplete)
}

fn current(role: Role) -> String {
    format!("{role}.pem")
}

fn next(role: Role) -> String {
    format!("{role}.next.pem")
}
