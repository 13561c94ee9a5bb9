//! Hands a target to libFuzzer. Only `tools/fuzz` compiles this, and links that library.
//!
//! The targets are made inside tests, from private functions and fixtures. So a test calls libFuzzer, instead of each
//! target being a program as with cargo-fuzz.

#![allow(unsafe_code, reason = "libFuzzer has a C interface")]

use std::cell::RefCell;
use std::ffi::{CString, c_char, c_int};
use std::path::Path;
use std::{env, fs, io, process, ptr, slice};

use crate::{Target, corpus};

const SIGALRM: c_int = 14;

type Callback = unsafe extern "C" fn(*const u8, usize) -> c_int;

unsafe extern "C" {
    fn LLVMFuzzerRunDriver(argc: *mut c_int, argv: *mut *mut *mut c_char, callback: Callback) -> c_int;
    /// Unblocks a signal in this thread.
    safe fn sigrelse(signal: c_int) -> c_int;
}

thread_local! {
    static TARGET: RefCell<Option<Target>> = const { RefCell::new(None) };
}

/// Lists the targets. If `directory` is named after one of them, fuzzes that one there, and ends the process.
pub(crate) fn run(targets: Vec<Target>, directory: &Path) {
    for target in targets {
        println!("\nfuzz target: {}", target.name());
        if directory.ends_with(target.name()) {
            let arguments = prepare(&target, directory)
                .unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
            TARGET.set(Some(target));
            drive(arguments);
        }
    }
}

/// Writes the seeds and the dictionary, and returns libFuzzer's arguments.
fn prepare(target: &Target, directory: &Path) -> io::Result<Vec<CString>> {
    let files = corpus::read(target.name()).map_err(io::Error::other)?;
    fs::create_dir_all(directory.join("corpus"))?;
    let mut longest = 4096;
    for (index, seed) in target.seeds().iter().chain(files.iter().map(|file| &file.bytes)).enumerate() {
        fs::write(directory.join(format!("corpus/seed-{index}")), seed)?;
        longest = longest.max(2 * seed.len());
    }
    let path = directory.display();
    let mut arguments = vec![
        target.name().to_owned(),
        format!("{path}/corpus"),
        format!("-artifact_prefix={path}/"),
        format!("-max_len={}", longest.min(target.longest_input())),
    ];
    if !target.words.is_empty() {
        let line = |word: &&[u8]| {
            format!("\"{}\"\n", word.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>())
        };
        let words = target.words.iter().filter(|word| !word.is_empty());
        fs::write(directory.join("dictionary"), words.map(line).collect::<String>())?;
        arguments.push(format!("-dict={path}/dictionary"));
    }
    arguments.extend(
        env::var("FAIRPOST_LIBFUZZER_OPTIONS").unwrap_or_default().split_whitespace().map(str::to_owned),
    );
    Ok(arguments.into_iter().map(CString::new).collect::<Result<_, _>>()?)
}

fn drive(arguments: Vec<CString>) -> ! {
    // libFuzzer notices a hang only if its timer interrupts this thread. tools/fuzz has blocked the signal in all.
    sigrelse(SIGALRM);
    let mut argc = arguments.len() as c_int;
    let mut argv: Vec<_> = arguments.into_iter().map(CString::into_raw).chain([ptr::null_mut()]).collect();
    // SAFETY: `argv` has `argc` C strings and a null pointer, which all live until the process ends.
    process::exit(unsafe { LLVMFuzzerRunDriver(&mut argc, &mut argv.as_mut_ptr(), check) })
}

unsafe extern "C" fn check(data: *const u8, size: usize) -> c_int {
    // SAFETY: libFuzzer passes an allocation of `size` bytes, also for 0, and keeps it until this returns.
    let bytes = unsafe { slice::from_raw_parts(data, size) };
    if let Some(violation) = TARGET.with_borrow(|target| target.as_ref()?.check_mutation(bytes).err()) {
        eprintln!("violation: {violation}");
        // libFuzzer catches this, and saves the input.
        process::abort();
    }
    0
}
