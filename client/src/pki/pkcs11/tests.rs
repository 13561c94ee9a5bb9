use std::process::Command;
use std::sync::Condvar;
use std::time::Duration;

use super::*;

/// SoftHSM2 reads its configuration from the environment, so the test reruns itself in a child process that has it.
#[test]
#[ignore = "system, ci: needs SoftHSM"]
fn a_key_makes_eight_signatures_at_once() {
    if std::env::var_os("FAIRPOST_TEST_TOKEN").is_none() {
        let directory = tempfile::tempdir().unwrap();
        let configuration = directory.path().join("softhsm2.conf");
        std::fs::write(&configuration, format!("directories.tokendir = {}\n", directory.path().display()))
            .unwrap();
        let run = |program: &Path, arguments: &str| {
            let mut command = Command::new(program);
            command
                .args(arguments.split(' '))
                .env("SOFTHSM2_CONF", &configuration)
                .env("FAIRPOST_TEST_TOKEN", "1");
            String::from_utf8(command.output().unwrap().stdout).unwrap()
        };
        run(Path::new("softhsm2-util"), "--init-token --free --label provider --pin 1234 --so-pin 5678");
        let test = "--ignored --exact pki::pkcs11::tests::a_key_makes_eight_signatures_at_once";
        let output = run(&std::env::current_exe().unwrap(), test);
        return assert!(output.contains("1 passed"), "{output}");
    }
    let key = HsmKey::new(Path::new("/usr/lib/softhsm/libsofthsm2.so"), "provider", "seal", "1234");
    let point = key.generate_p256().unwrap();
    let public_key = ring::signature::UnparsedPublicKey::new(&ring::signature::ECDSA_P256_SHA256_ASN1, point);
    let sign = |message: &[u8], verifier: Verifier<'_>| {
        let signature = key.sign(Scheme::Ecdsa, Hash::Sha256, message, Some(verifier)).unwrap();
        public_key.verify(message, &signature).unwrap();
    };
    sign(b"connects", &|_| true);

    // The verifier runs before a call releases the module.
    let (arrived_count, arrival) = (Mutex::new(0), Condvar::new());
    let meets_the_others = |_: &[u8]| {
        let mut count = arrived_count.lock().unwrap();
        *count += 1;
        arrival.notify_all();
        let waiting =
            arrival.wait_timeout_while(count, Duration::from_secs(30), |count| *count < MAX_SESSIONS);
        assert!(!waiting.unwrap().1.timed_out(), "{MAX_SESSIONS} calls sign at once");
        true
    };
    let (sign, meets_the_others) = (&sign, &meets_the_others);
    std::thread::scope(|scope| {
        for number in 0..MAX_SESSIONS {
            scope.spawn(move || sign(&number.to_be_bytes(), meets_the_others));
        }
    });
    // Further calls wait for their turn.
    std::thread::scope(|scope| {
        for number in 0..4 * MAX_SESSIONS {
            scope.spawn(move || (0..20).for_each(|_| sign(&number.to_be_bytes(), &|_| true)));
        }
    });
}
