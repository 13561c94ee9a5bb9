//! Generates Rust, C and C++ that embed their own absolute paths, and the date as `rust-embed` takes it.

use std::path::PathBuf;
use std::{env, fs};

fn main() {
    let out = PathBuf::from(env::var("OUT_DIR").unwrap());
    let date = env::var("SOURCE_DATE_EPOCH").unwrap();
    fs::write(out.join("generated.rs"), format!("const GENERATED: [&str; 2] = [file!(), {date:?}];"))
        .unwrap();
    for (name, linkage) in [("c", ""), ("cpp", "extern \"C\"")] {
        let source = out.join(format!("path.{name}"));
        fs::write(&source, format!("{linkage} const char *{name}_path(void) {{ return __FILE__; }}"))
            .unwrap();
        cc::Build::new().cpp(name == "cpp").file(source).compile(&format!("path_{name}"));
    }
}
