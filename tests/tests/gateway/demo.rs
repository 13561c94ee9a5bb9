//! Tests `fairpost-gateway demo` on a developer's machine with awkward settings.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use fairpost_tests::{binary, wait_for_output};

/// Sends a mail, accepts it, and fetches its certificate. Its webhook endpoint answers with the given status.
const API_CLIENT_SCRIPT: &str = r#"
import http.server, json, os, select, signal, sys, threading, time, urllib.error, urllib.request
class Endpoint(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(int(sys.argv[1]))
        self.end_headers()
        if event["type"] == "mail.accepted": called.set()
    def log_message(self, *_): pass
called = threading.Event()
endpoint = http.server.HTTPServer(("127.0.0.1", 3000), Endpoint)
threading.Thread(target=endpoint.serve_forever, daemon=True).start()
def call(url, body=None):
    headers = {"Authorization": "Bearer " + os.environ["FAIRPOST_API_KEY"], "Content-Type": "application/json"}
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(urllib.request.Request(url, body, headers))

assert signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
# As a test's teardown after Ctrl-C, the rest needs the gateway, Postfix and the cluster.
signal.signal(signal.SIGINT, lambda *_: None)
os.killpg(0, signal.SIGINT)
mails = os.environ["FAIRPOST_API"] + "/v1/mails"
sent = call(mails, b'{"from": "anna@example.org", "to": "ben@example.net", "subject": "Notice", "text": "I quit."}')
mail = json.load(sent)["id"]
call(f"{os.environ['FAIRPOST_DEMO']}/mails/{mail}/accept", b"")
assert call(f"{mails}/{mail}/certificate").read().startswith(b"%PDF")
called.wait()
while sys.argv[1] != "200" and "redirects are not followed" not in open("demo/gateway.log").read():
    time.sleep(0.05)
print(sent.headers["Request-Id"], flush=True)
# A copy of this process keeps the endpoint up until the demo has ended, so that no late call fails.
demo = os.pidfd_open(os.getppid())
if os.fork() == 0:
    threading.Thread(target=endpoint.serve_forever, daemon=True).start()
    select.select([demo], [], [])
os._exit(0)
"#;

/// Runs the demo under nohup, with a strict umask and a proxy that is down. Returns its standard error.
fn run_demo(parent: &Path, mode: u32, webhook_status: &str) -> String {
    fs::set_permissions(parent, fs::Permissions::from_mode(mode)).unwrap();
    let mut command = Command::new("unshare");
    command.args([
        "--net",
        "sh",
        "-c",
        r#"ip link set lo up && umask 077 && trap "" HUP && exec setsid -w "$@""#,
        "sh",
    ]);
    command.arg(binary("fairpost-gateway")).args([
        "demo",
        "--dir",
        "demo",
        "--webhook",
        "http://127.0.0.1:3000/",
    ]);
    command.args(["--", "python3", "-c", API_CLIENT_SCRIPT, webhook_status]).current_dir(parent);
    command.envs(["http_proxy", "https_proxy"].map(|name| (name, "http://127.0.0.1:3128")));
    command.env_remove("no_proxy").env_remove("NO_PROXY");
    let demo = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let output = wait_for_output(demo).unwrap();
    let [request_id, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(output.status.success() && request_id.starts_with("req_"), "{errors}");
    assert!(fs::read_to_string(parent.join("demo/gateway.log")).unwrap().contains(request_id.trim()));
    errors
}

#[test]
#[ignore = "system, ci"]
fn only_a_failing_webhook_causes_warnings() {
    let parent = tempfile::tempdir().unwrap();
    let errors = run_demo(parent.path(), 0o711, "200");
    let log = || fs::read_to_string(parent.path().join("demo/gateway.log")).unwrap();
    let first_log = log();
    assert!(!["WARN", "ERROR", "directly"].iter().any(|word| errors.contains(word)), "{errors}");

    let errors = run_demo(parent.path(), 0o700, "308");
    let is_webhook_warning = |line: &str| {
        ["WARN", "evt_", "308", "redirects are not followed"].iter().all(|part| line.contains(part))
    };
    assert!(errors.lines().any(is_webhook_warning) && errors.contains("may not enter"), "{errors}");
    assert!(log().starts_with(&first_log));
}
