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

/// Makes one request for its ID, and exits in the middle of a second. A copy of the process waits until the gateway
/// shuts down, and checks that the ready file is gone while Postfix and the servers still run. It then completes the
/// request, or with `interrupt` signals the demo.
const UNFINISHED_REQUEST_SCRIPT: &str = r#"
import contextlib, glob, http.client, os, re, select, signal, smtplib, socket, sys, time, urllib.parse
def port(key, path):
    return int(re.search(rf'^{key} = "127.0.0.1:(\d+)"', open(path).read(), re.MULTILINE)[1])
relay = port("address", "demo/gateway/gateway.toml")
servers = [port("listen", path) for path in glob.glob("demo/cluster/n?/fairpostd.toml")]
assert len(servers) == 4, servers

body = b'{"from": "anna@example.org", "to": "ben@example.net", "subject": "Notice", "text": "I quit."}'
api = http.client.HTTPConnection(urllib.parse.urlsplit(os.environ["FAIRPOST_API"]).netloc)
headers = {"Authorization": "Bearer " + os.environ["FAIRPOST_API_KEY"], "Content-Type": "application/json"}
api.request("GET", "/v1/mails", None, headers)
response = api.getresponse()
response.read()
api.request("POST", "/v1/mails", None, {**headers, "Content-Length": len(body), "Expect": "100-continue"})
assert api.sock.recv(100).startswith(b"HTTP/1.1 100 ")
demo = os.pidfd_open(os.getppid())
if os.fork() != 0:
    os._exit(0)

with contextlib.suppress(ConnectionError):
    while True:
        socket.create_connection((api.host, api.port)).close()
        time.sleep(0.05)
assert not os.path.exists("demo/env")
assert smtplib.SMTP("127.0.0.1", relay, "localhost").noop()[0] == 250
for server in servers:
    socket.create_connection(("127.0.0.1", server)).close()
if sys.argv[1] == "interrupt":
    signal.pidfd_send_signal(demo, signal.SIGINT)
    select.select([demo], [], [])
else:
    api.send(body)
    assert api.getresponse().status < 300
print(response.headers["Request-Id"])
"#;

/// Runs the demo under nohup, with a strict umask and a proxy that is down. `options` end with a Python script that
/// prints a request's ID. Returns the demo's standard error.
fn run_demo(parent: &Path, mode: u32, options: &[&str]) -> String {
    fs::set_permissions(parent, fs::Permissions::from_mode(mode)).unwrap();
    let mut command = Command::new("unshare");
    command.args([
        "--net",
        "sh",
        "-c",
        r#"ip link set lo up && umask 077 && trap "" HUP && exec setsid -w "$@""#,
        "sh",
    ]);
    command.arg(binary("fairpost-gateway")).args(["demo", "--dir", "demo"]).args(options).current_dir(parent);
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
    let options =
        |status| ["--webhook", "http://127.0.0.1:3000/", "--", "python3", "-c", API_CLIENT_SCRIPT, status];
    let errors = run_demo(parent.path(), 0o711, &options("200"));
    let log = || fs::read_to_string(parent.path().join("demo/gateway.log")).unwrap();
    let first_log = log();
    assert!(!["WARN", "ERROR", "directly"].iter().any(|word| errors.contains(word)), "{errors}");

    let errors = run_demo(parent.path(), 0o700, &options("308"));
    let is_webhook_warning = |line: &str| {
        ["WARN", "evt_", "308", "redirects are not followed"].iter().all(|part| line.contains(part))
    };
    assert!(errors.lines().any(is_webhook_warning) && errors.contains("may not enter"), "{errors}");
    assert!(log().starts_with(&first_log));
}

#[test]
#[ignore = "system, ci"]
fn postfix_and_the_cluster_outlive_the_gateway() {
    let parent = tempfile::tempdir().unwrap();
    let errors =
        run_demo(parent.path(), 0o711, &["--", "python3", "-c", UNFINISHED_REQUEST_SCRIPT, "complete"]);
    assert!(!["WARN", "ERROR", "directly"].iter().any(|word| errors.contains(word)), "{errors}");
}

#[test]
#[ignore = "system, ci"]
fn a_signal_ends_the_wait_for_the_gateway() {
    let parent = tempfile::tempdir().unwrap();
    let errors =
        run_demo(parent.path(), 0o711, &["--", "python3", "-c", UNFINISHED_REQUEST_SCRIPT, "interrupt"]);
    assert!(!errors.contains("did not finish before shutdown"), "{errors}");
}
