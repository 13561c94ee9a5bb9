//! Tests the command-line tools with unusual mails and malformed input, through both files and pipes.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use fairpost_tests::{Cluster, MeasuredRun, Settings, binary, ctl, measure_memory};

use crate::helpers::split_arguments;

/// The memory limit for every command, however long the mail is.
const MAX_MEMORY_BYTES: u64 = 64 << 20;

const SENDER: &str = "--identity @sender.id --cluster %cluster.trust";
const RECIPIENT: &str = "--identity @recipient.id --cluster %cluster.trust";

/// A temporary directory for the users' files, and the cluster's directory.
struct UserFiles {
    folder: tempfile::TempDir,
    cluster: PathBuf,
}

impl UserFiles {
    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn run(&self, line: &str, input: &Path, output: &Path, pipes: bool) -> MeasuredRun {
        let measured = measure_memory(
            "fairpost",
            split_arguments(self.folder.path(), &self.cluster, line),
            input,
            output,
            pipes,
        )
        .unwrap();
        assert!(!measured.err.contains("panicked"), "fairpost {line}: {}", measured.err);
        assert!(
            measured.peak_bytes < MAX_MEMORY_BYTES,
            "fairpost {line} held {} MiB",
            measured.peak_bytes >> 20
        );
        measured
    }

    fn ok(&self, line: &str, input: &Path, output: &Path, pipes: bool) -> MeasuredRun {
        let measured = self.run(line, input, output, pipes);
        assert_eq!(measured.code, Some(0), "fairpost {line}: {}", measured.err);
        measured
    }

    /// Runs a command without input. Returns its exit code and standard error.
    fn run_without_input(&self, line: &str) -> (Option<i32>, String) {
        let measured = self.run(line, Path::new("/dev/null"), &self.path("out"), false);
        if measured.code != Some(0) {
            assert_eq!(
                fs::metadata(self.path("out")).unwrap().len(),
                0,
                "fairpost {line} failed, but wrote to standard output"
            );
        }
        (measured.code, measured.err)
    }

    /// Seals, shows and opens the mail, and asserts that its bytes are unchanged. Returns the peak memory.
    fn round_trip(&self, what: &str, mail: &Path, pipes: bool) -> u64 {
        let (sealed, shown, opened) = (self.path("sealed.eml"), self.path("shown"), self.path("opened.eml"));
        let seal = self.ok(&format!("seal {SENDER} --to @recipient.card"), mail, &sealed, pipes);
        let show = self.ok(&format!("show {RECIPIENT}"), &sealed, &shown, pipes);
        let open = self.ok(&format!("open {RECIPIENT}"), &sealed, &opened, pipes);
        assert!(
            have_same_bytes(mail, &opened),
            "{what}: the opened mail differs from the original (pipes: {pipes})"
        );
        seal.peak_bytes.max(show.peak_bytes).max(open.peak_bytes)
    }
}

fn have_same_bytes(one: &Path, other: &Path) -> bool {
    let (mut one, mut other) = (File::open(one).unwrap(), File::open(other).unwrap());
    let (mut left, mut right) = (vec![0; 1 << 20], vec![0; 1 << 20]);
    loop {
        let count = one.read(&mut left).unwrap();
        if count == 0 {
            return other.read(&mut right).unwrap() == 0;
        }
        if other.read_exact(&mut right[..count]).is_err() || left[..count] != right[..count] {
            return false;
        }
    }
}

fn strange_mails() -> Vec<(&'static str, Vec<u8>)> {
    let headers: String =
        (0..10_000).map(|n| format!("X-Header-{n}: {}\r\n", "value ".repeat(n % 9))).collect();
    let nested: String = (0..1000)
        .map(|level| format!("Content-Type: multipart/mixed; boundary=b{level}\r\n\r\n--b{level}\r\n"))
        .collect();
    vec![
        ("a mail of one byte", vec![b'x']),
        ("10,000 headers", format!("From: a@example.org\r\n{headers}\r\nbody\r\n").into_bytes()),
        ("NULs in headers and body", b"Subject: \0\0\0\r\nX\0: y\r\n\r\n\0body\0\r\n\0".to_vec()),
        ("nothing but NULs", vec![0; 70_000]),
        ("8-bit headers and body", (0..=255_u8).cycle().take(100_000).collect()),
        ("line feeds alone", b"Subject: x\n\nbody\nbody\n\n\n".to_vec()),
        ("carriage returns alone", b"Subject: x\r\rbody\rbody\r".to_vec()),
        ("line ends the wrong way round", b"Subject: x\n\r\n\rbody\n\r".to_vec()),
        ("no header at all", b"body without a header".to_vec()),
        ("a header without an end", b"Subject: and then".to_vec()),
        (
            "broken MIME",
            b"Content-Type: multipart/mixed; boundary=\"\r\nContent-Transfer-Encoding: base64\r\n\r\n--\r\n=ZZ=\r\n--b--\r\n"
                .to_vec(),
        ),
        ("a line of a megabyte", [b"Subject: ".to_vec(), vec![b'x'; 1 << 20]].concat()),
        ("multiparts a thousand deep", nested.into_bytes()),
        ("what looks like a sealed part", b"FPSEAL1\n\0\0\0\x04aaaaage-encryption.org/v1\n".to_vec()),
    ]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn strange_large_and_malformed_mails_are_handled_by_the_commands() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let files = UserFiles { folder: tempfile::tempdir().unwrap(), cluster: cluster.path() };
    for party in ["sender", "recipient"] {
        files.run_without_input(&format!("identity new {party}@example.org --out @{party}.id --ca %ca"));
        files.ok(
            &format!("identity card @{party}.id"),
            Path::new("/dev/null"),
            &files.path(&format!("{party}.card")),
            false,
        );
    }
    // These steps block on child processes.
    tokio::task::block_in_place(|| {
        strange_mails_round_trip(&files);
        a_long_mail_is_streamed(&files);
        malformed_sealed_mails_are_rejected(&files);
        malformed_files_are_rejected(&files);
        closed_pipes_cause_no_panic(&files);
        bad_names_and_variables_cause_no_panic(&files);
    });
}

fn strange_mails_round_trip(files: &UserFiles) {
    let mail = files.path("mail.eml");
    for (what, bytes) in strange_mails() {
        fs::write(&mail, &bytes).unwrap();
        for pipes in [false, true] {
            files.round_trip(what, &mail, pipes);
        }
    }
    // A sealed mail, sealed again.
    let again = files.path("again.eml");
    fs::copy(files.path("sealed.eml"), &again).unwrap();
    files.round_trip("a sealed mail", &again, true);
}

fn a_long_mail_is_streamed(files: &UserFiles) {
    let mail = files.path("long.eml");
    {
        let mut file = std::io::BufWriter::new(File::create(&mail).unwrap());
        let block: Vec<u8> = (0..1_000_003_u32).map(|index| (index % 251) as u8).collect();
        for _ in 0..90 {
            file.write_all(&block).unwrap();
        }
    }
    assert!(fs::metadata(&mail).unwrap().len() > MAX_MEMORY_BYTES);
    for pipes in [false, true] {
        let peak = files.round_trip("a long mail", &mail, pipes);
        assert!(peak > 1 << 20, "the peak memory was sampled");
        eprintln!("85 MiB, pipes {pipes}: {} MiB held", peak >> 20);
    }
    for name in ["long.eml", "sealed.eml", "opened.eml"] {
        fs::remove_file(files.path(name)).unwrap();
    }
}

/// Checks that garbage and damaged sealed mails give the right exit code, and an error that names the file and the
/// defect.
fn malformed_sealed_mails_are_rejected(files: &UserFiles) {
    fs::write(files.path("mail.eml"), b"Subject: x\r\n\r\nbody\r\n").unwrap();
    let seal = format!("seal {SENDER} --to @recipient.card --bare @mail.eml");
    files.ok(&seal, Path::new("/dev/null"), &files.path("good"), false);
    let good = fs::read(files.path("good")).unwrap();
    let age = good.windows(21).position(|window| window == b"age-encryption.org/v1").unwrap();
    let flipped = |offset: usize| {
        let mut bytes = good.clone();
        bytes[offset] ^= 1;
        bytes
    };
    let cases: Vec<(i32, Vec<u8>, &str)> = vec![
        (1, vec![], "found no sealed part"),
        (1, vec![0; 4096], "found no sealed part"),
        (1, (0..=255_u8).cycle().take(65_536).collect(), "found no sealed part"),
        (1, b"Subject: x\r\n\r\nno attachment".to_vec(), "found no sealed part"),
        (1, good[..4].to_vec(), "found no sealed part"),
        (4, good[..8].to_vec(), "the sealed mail is truncated"),
        (4, good[..100].to_vec(), "the sealed mail is truncated"),
        (4, good[..age].to_vec(), "was changed on the way"),
        (4, good[..good.len() - 1].to_vec(), "was changed on the way"),
        (4, [&good[..], b"\n"].concat(), "was changed on the way"),
        (4, flipped(9), "the sealed mail"),
        (4, flipped(14), "the sealed mail's header"),
        (4, flipped(age), "was changed on the way"),
        (4, [&b"FPSEAL1\n\xff\xff\xff\xff"[..], &good].concat(), "the sealed mail's header"),
    ];
    for (case, (code, bytes, expected)) in cases.into_iter().enumerate() {
        fs::write(files.path("bad"), &bytes).unwrap();
        let expect = |line: String, code: i32, expected: &str| {
            let (exit_code, err) = files.run_without_input(&line);
            assert_eq!(exit_code, Some(code), "case {case}, {line}: {err}");
            assert!(
                err.contains(expected) && (code == 0 || err.contains("bad")),
                "case {case}, {line}: {err}"
            );
        };
        expect("show @bad".to_owned(), code, expected);
        expect(format!("open {RECIPIENT} @bad"), code, expected);
        expect(format!("refuse {RECIPIENT} @bad"), code, expected);
        // These commands read only the header, so the rest may be missing or changed.
        let (code, expected) = match case {
            7..=9 => (0, ""),
            12 => (4, "not in the age encryption format"),
            _ => (code, expected),
        };
        for verb in ["withdraw", "status", "proof"] {
            expect(format!("{verb} {SENDER} @bad"), code, expected);
        }
        // The file is not a valid proof either.
        let (exit_code, err) = files.run_without_input("verify --cluster %cluster.trust @bad");
        assert_eq!(exit_code, Some(4), "case {case}: {err}");
        assert!(err.contains("proof"), "case {case}: {err}");
    }
    // An endless input is rejected.
    let (code, err) = files.run_without_input("show /dev/zero");
    assert_eq!(code, Some(1), "{err}");
    assert!(err.contains("a header of the mail is longer than"), "{err}");
}

/// Checks identity, card, trust and proof files that are malformed or endless.
fn malformed_files_are_rejected(files: &UserFiles) {
    fs::write(
        files.path("none"),
        b"\xff\xfe\0 -----BEGIN FAIRPOST CARD-----\n!\n-----END FAIRPOST CARD-----\n",
    )
    .unwrap();
    fs::set_permissions(files.path("none"), std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    for (code, line, expected) in [
        (
            1,
            "seal --identity @none --cluster %cluster.trust --to @recipient.card @mail.eml".to_owned(),
            "none",
        ),
        (1, "seal --identity @sender.id --cluster @none --to @recipient.card @mail.eml".to_owned(), "none"),
        (1, format!("seal {SENDER} --to @none @mail.eml"), "none"),
        (1, format!("seal {SENDER} --to /dev/zero @mail.eml"), "/dev/zero"),
        (1, format!("seal {SENDER} --to @recipient.card @nowhere"), "nowhere"),
        (
            1,
            "seal --identity @sender.id --cluster /dev/zero --to @recipient.card @mail.eml".to_owned(),
            "/dev/zero",
        ),
        (
            1,
            "seal --identity /dev/zero --cluster %cluster.trust --to @recipient.card @mail.eml".to_owned(),
            "/dev/zero",
        ),
        (1, "identity install @sender.id /dev/zero".to_owned(), "/dev/zero"),
        (1, "identity install @sender.id @none".to_owned(), "none"),
        (1, format!("open {RECIPIENT} @."), "Is a directory"),
        (4, "verify --cluster %cluster.trust /dev/zero".to_owned(), "/dev/zero: this is not a proof"),
        (4, "verify --cluster %cluster.trust @none".to_owned(), "proof"),
        (1, "verify --cluster @none @none".to_owned(), "none"),
    ] {
        let (exit_code, err) = files.run_without_input(&line);
        assert_eq!(exit_code, Some(code), "{line}: {err}");
        assert!(err.contains(expected), "{line}: {err}");
        assert!(err.chars().all(|char| !char.is_control() || char == '\n'), "{line}: {err:?}");
    }
}

/// Checks that a closed standard output or error causes no panic, and that the mail is still sealed.
fn closed_pipes_cause_no_panic(files: &UserFiles) {
    let seal = format!("seal {SENDER} --to @recipient.card --output @piped.eml @mail.eml");
    for line in [seal.as_str(), "show @piped.eml", "show @nowhere", "--help", "seel", "completions bash"] {
        for (out, err) in [(true, false), (false, true), (true, true)] {
            if line == seal {
                let _ = fs::remove_file(files.path("piped.eml"));
            }
            let (reader, writer) = std::io::pipe().unwrap();
            drop(reader);
            let closed =
                |closed: bool| if closed { Stdio::from(writer.try_clone().unwrap()) } else { Stdio::piped() };
            let mut command = Command::new(binary("fairpost"));
            command
                .args(split_arguments(files.folder.path(), &files.cluster, line))
                .stdin(Stdio::null())
                .stdout(closed(out))
                .stderr(closed(err));
            let output = fairpost_tests::wait_for_output(command.spawn().unwrap()).unwrap();
            let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
            let expected: &[i32] = match line {
                "show @nowhere" => &[1],
                "seel" => &[64],
                // This command's only purpose is its output, so it may fail.
                "completions bash" => &[0, 1],
                _ => &[0],
            };
            let code = output.status.code().unwrap_or(-1);
            assert!(expected.contains(&code), "{line}, closed {out} {err}: {code} {stderr}");
            assert!(!stderr.contains("panicked"), "{line}: {stderr}");
        }
    }
    assert!(files.path("piped.eml").is_file());
}

/// Checks file names and variables that are not UTF-8, and numbers that overflow.
fn bad_names_and_variables_cause_no_panic(files: &UserFiles) {
    let run = |mut command: Command, variable: (&str, OsString)| {
        command.env(variable.0, variable.1).stdin(Stdio::null());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let output = fairpost_tests::wait_for_output(command.spawn().unwrap()).unwrap();
        let err = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!err.contains("panicked"), "{command:?}: {err}");
        (output.status.code(), err)
    };
    let client = |args: Vec<OsString>| {
        let mut command = Command::new(binary("fairpost"));
        command.args(args);
        command
    };
    let arguments = |line: &str| split_arguments(files.folder.path(), &files.cluster, line);
    let non_utf8 = || OsString::from_vec(b"\xff\xfe\x1b[2J".to_vec());
    let (code, err) = run(client(vec!["show".into(), non_utf8()]), ("NOTHING", "".into()));
    assert_eq!(code, Some(1), "{err}");
    let (code, err) = run(client(arguments("show @piped.eml")), ("FAIRPOST_CLUSTER", non_utf8()));
    assert_eq!(code, Some(1), "{err}");
    let open = client(arguments(&format!("open {RECIPIENT} @piped.eml")));
    let (code, err) = run(open, ("FAIRPOST_TIMEOUT", "99999999999999999999d".into()));
    assert_eq!(code, Some(64), "{err}");

    let show_config = ctl(arguments("config show --config %n1/fairpostd.toml"));
    for (variable, value) in [
        ("FAIRPOSTD_RAFT__HEARTBEAT_MILLIS", "18446744073709551615"),
        ("FAIRPOSTD_RAFT__HEARTBEAT_MILLIS", "-1"),
        ("FAIRPOSTD_LIMITS__BATCH", "18446744073709551615"),
        ("FAIRPOSTD_LIMITS__BATCH", "[[[[[[[[{"),
        ("FAIRPOSTD_LISTEN", "nowhere:99999"),
        ("FAIRPOSTD_RAFT", "{a=1"),
    ] {
        let (code, err) = run(show_config.command(), (variable, value.into()));
        assert_eq!(code, Some(1), "{variable}={value}: {err}");
    }
    let (_, err) = run(show_config.command(), ("FAIRPOSTD_RAFT__HEARTBEAT_MILLIS", non_utf8()));
    assert!(!err.contains("panicked"), "{err}");
}
