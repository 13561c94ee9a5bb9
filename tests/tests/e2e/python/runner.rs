//! Runs Python with the example's libraries, from a virtual environment in the target directory. Every process is
//! killed after a timeout.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

pub(super) use fairpost_fixtures::files::root;
use fairpost_proto::ids::Digest;
use fairpost_tests::CommandOutput;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::sync::OnceCell;

/// The timeout for fetching and unpacking the libraries.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(300);
const RUN_TIMEOUT: Duration = Duration::from_secs(600);

fn example() -> PathBuf {
    root().join("client/python")
}

/// A Python interpreter with the libraries and gRPC stubs that the example needs.
pub(super) struct Python {
    interpreter: PathBuf,
    stubs: TempDir,
}

impl Python {
    /// Generates the gRPC stubs, and creates the virtual environment once for all tests.
    pub(super) async fn ready() -> Self {
        static INTERPRETER: OnceCell<PathBuf> = OnceCell::const_new();
        let interpreter = INTERPRETER.get_or_init(environment).await.clone();
        let stubs = tempfile::tempdir().unwrap();
        let mut protoc = command(&interpreter);
        protoc.args(["-m", "grpc_tools.protoc", "-I"]).arg(root().join("proto/api"));
        for kind in ["python_out", "grpc_python_out"] {
            protoc.arg(format!("--{kind}={}", stubs.path().display()));
        }
        run_successfully("making the stubs", protoc.arg("fairpost/v1/exchange.proto"), RUN_TIMEOUT).await;
        Self { interpreter, stubs }
    }

    /// Runs Python with these arguments in `folder`. Names of `.py` files are relative to the example's directory.
    pub(super) async fn run(&self, args: &[&OsStr], folder: &Path) -> CommandOutput {
        let path = std::env::join_paths([self.stubs.path().to_owned(), example()]).unwrap();
        let mut python = command(&self.interpreter);
        python.env("PYTHONPATH", path).current_dir(folder);
        for arg in args {
            let script = Path::new(arg).extension() == Some("py".as_ref());
            if script {
                python.arg(example().join(arg))
            } else {
                python.arg(arg)
            };
        }
        run_with_timeout("the Python example", &mut python, RUN_TIMEOUT).await
    }

    /// Runs a command of the example and asserts its exit code. Returns standard output.
    pub(super) async fn example(&self, code: i32, line: &str, folder: &Path) -> Vec<u8> {
        let args = ["-m", "fairpost_example"].into_iter().chain(line.split_whitespace());
        let args: Vec<&OsStr> = args.map(OsStr::new).collect();
        let output = self.run(&args, folder).await;
        assert_eq!(output.code, Some(code), "{line}: {}", output.err);
        // An error is reported as a message, not as a traceback.
        assert!(!output.err.contains("Traceback"), "{line}: {}", output.err);
        output.out
    }
}

/// Returns the interpreter of a virtual environment with the libraries in requirements.txt. The environment is built
/// elsewhere and then renamed, so it is either complete or absent.
async fn environment() -> PathBuf {
    let requirements = example().join("requirements.txt");
    let version =
        run_successfully("asking Python its version", command("python3").args(["-VV"]), RUN_TIMEOUT).await;
    let list = fs::read(&requirements).unwrap();
    let digest = Digest::of_parts(&[&list, &version]).to_string();
    let target = fairpost_fixtures::files::in_target("python");
    let destination = target.join(digest.get(..16).unwrap());
    let interpreter = destination.join("bin/python");
    if interpreter.exists() {
        return interpreter;
    }
    fs::create_dir_all(&target).unwrap();
    let new = tempfile::tempdir_in(&target).unwrap();
    let folder = new.path().join("environment");
    let what = "python3 -m venv (on Debian it takes the package python3-venv; tools/setup test installs it)";
    run_successfully(what, command("python3").args(["-m", "venv"]).arg(&folder), RUN_TIMEOUT).await;
    let mut pip = command(folder.join("bin/python"));
    // Wheels only: nothing is compiled here.
    pip.args(["-m", "pip", "install", "--quiet", "--only-binary", ":all:", "--no-input"]);
    pip.args(["--disable-pip-version-check", "--retries", "2", "--timeout", "20", "-r"]).arg(&requirements);
    run_successfully("installing the Python example's libraries with pip", &mut pip, INSTALL_TIMEOUT).await;
    // Another process may have been faster; its environment is as good.
    if let Err(error) = fs::rename(&folder, &destination) {
        assert!(interpreter.exists(), "{}: {error}", destination.display());
    }
    interpreter
}

/// Builds a command that runs in its own process group, without standard input.
fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.env_remove("PYTHONPATH").env_remove("PYTHONHOME").env("PYTHONDONTWRITEBYTECODE", "1");
    command.process_group(0).kill_on_drop(true);
    command
}

/// Runs a command, asserts that it succeeds, and returns its standard output.
async fn run_successfully(what: &str, command: &mut Command, limit: Duration) -> Vec<u8> {
    let output = run_with_timeout(what, command, limit).await;
    assert_eq!(output.code, Some(0), "{what} failed: {}{}", String::from_utf8_lossy(&output.out), output.err);
    output.out
}

/// Runs a command to completion. On timeout, kills its process group and fails the test.
async fn run_with_timeout(what: &str, command: &mut Command, limit: Duration) -> CommandOutput {
    let process = command.spawn().unwrap_or_else(|error| panic!("{what}: {error}"));
    let group = process.id().unwrap();
    match tokio::time::timeout(limit, process.wait_with_output()).await {
        Ok(output) => output.unwrap().into(),
        Err(_elapsed) => {
            let _ = std::process::Command::new("kill").args(["-KILL", "--", &format!("-{group}")]).status();
            panic!("{what} took longer than {} s, and was killed", limit.as_secs())
        }
    }
}
