//! A package needs a target: see Cargo.toml.

fn main() {}
