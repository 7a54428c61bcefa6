//! Compiles every `proto/thalweg/**/*.proto` of the workspace, without `protoc`.
//!
//! A new file is picked up by being there: its package becomes the module of the same name in this crate. The descriptors of
//! everything go to `OUT_DIR/thalweg.descriptors.bin`, for server reflection.

mod shapes;
mod stubs;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use protox::prost::Message as _;
use protox::prost_reflect::DescriptorPool;

/// Fails the build with the compiler's own words: it names file, line and column.
fn main() -> Result<(), Box<dyn Error>> {
    let manifest_dir = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?);
    let proto_root = manifest_dir.join("../../../proto").canonicalize()?;
    println!("cargo::rerun-if-changed={}", proto_root.display());

    let mut files = Vec::new();
    collect_protos(&proto_root.join("thalweg"), &mut files)?;
    // Directory order differs by machine; the generated code must not.
    files.sort();

    let descriptors = protox::compile(&files, [&proto_root])?;
    let out_dir = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out_dir.join("thalweg.descriptors.bin"), descriptors.encode_to_vec())?;
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    fs::write(out_dir.join("thalweg.shapes.rs"), shapes::table(&pool))?;

    prost_build::Config::new()
        // Payload fields are slices of the received frame, not copies of it.
        .bytes(["."])
        // They are rare, and every item of a response has room for an error.
        .boxed(".thalweg.common.v1.ErrorDetail.stored_records")
        .boxed(".thalweg.common.v1.ErrorDetail.earlier_batch")
        // It is part of a fact, which every controller must encode alike.
        .btree_map([".thalweg.mirror.v1.FollowedConfigs"])
        // `src/lib.rs` gives each a `Debug` that hides the secret (S8).
        .skip_debug([
            ".thalweg.security.v1.SetPasswordRequest",
            ".thalweg.internal.metadata.v1.Secret",
        ])
        .service_generator(Box::new(stubs::Stubs { without_codec: shapes::places(&pool) }))
        .include_file("thalweg.modules.rs")
        .compile_fds(descriptors)?;
    Ok(())
}

/// Depth is bounded by the tree in the repository, which holds no links.
fn collect_protos(dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            println!("cargo::rerun-if-changed={}", path.display());
            collect_protos(&path, files)?;
        } else if path.extension().is_some_and(|extension| extension == "proto") {
            println!("cargo::rerun-if-changed={}", path.display());
            files.push(path);
        }
    }
    Ok(())
}
