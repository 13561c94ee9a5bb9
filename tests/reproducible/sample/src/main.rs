//! Uses all that `build.rs` generates, and a downloaded crate's code that can panic.

use std::ffi::c_char;

include!(concat!(env!("OUT_DIR"), "/generated.rs"));

unsafe extern "C" {
    safe fn c_path() -> *const c_char;
    safe fn cpp_path() -> *const c_char;
}

fn main() {
    let argument = std::env::args().next_back().unwrap();
    println!("{GENERATED:?} {:?} {:?} {:?}", c_path(), cpp_path(), hex::decode(argument));
}
