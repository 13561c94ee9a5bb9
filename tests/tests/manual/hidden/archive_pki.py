"""CAs and a time-stamp service that grow old: OpenSSL under faketime, behind http://tsa.example.org.

The seal's certificate lasts two years. A time-stamp certificate ends every six years, and its successor takes over nine
months before. Roots last 25 years, and answer by OCSP for a week, until they or the certificate in question expire.
The file `down` stops all services, and `down-SIGNER` the answers about one certificate.
"""

import subprocess
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

FOLDER = Path("pki").resolve()
URL = "http://tsa.example.org"
OVERLAP = 0.75
# Each root's first year.
ROOTS = {"root-1": 0, "root-2": 16}
# Each signer's last year.
ENDS = {"seal": 2} | {f"unit-{unit}": 6 * unit + 6 for unit in range(6)}
CONFIGURATION = """
[ca]
default_ca = own
[own]
database = index.txt
default_md = sha256
[tsa]
default_tsa = service
[service]
serial = serial
signer_digest = sha256
default_policy = 1.2.3.4
digests = sha256
ess_cert_id_alg = sha256
"""


def days(years: float) -> int:
    return round(365 * years)


def openssl(year: float, line: str) -> bytes:
    # The program `faketime` fails if a killed process with its id has left shared memory behind.
    clock = ["LD_PRELOAD=/usr/$LIB/faketime/libfaketime.so.1", f"FAKETIME=+{days(year)}d"]
    command = ["env", *clock, "openssl", *line.split()]
    return subprocess.check_output(command, cwd=FOLDER, stderr=subprocess.PIPE)


def issue(name: str, start: float, end: float, root: str | None, *extensions: str) -> None:
    line = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key -out {name}.pem"
    line += f" -subj /CN={name} -days {days(end) - days(start)}" + "".join(f" -addext {one}" for one in extensions)
    if root:
        line += f" -CA {root}.pem -CAkey {root}.key -addext basicConstraints=CA:false"
    openssl(start, line)


def issue_signer(name: str, start: float, root: str, *extensions: str) -> None:
    usage = "keyUsage=critical,digitalSignature,nonRepudiation"
    issue(name, start, ENDS[name], root, usage, f"authorityInfoAccess=OCSP;URI:{URL}/{root}/{name}", *extensions)
    openssl(start, f"ca -config openssl.cnf -valid {name}.pem -cert {root}.pem -keyfile {root}.key")


def root_of(unit: int) -> str:
    return "root-1" if unit < 3 else "root-2"


def create() -> None:
    FOLDER.mkdir()
    (FOLDER / "openssl.cnf").write_text(CONFIGURATION)
    (FOLDER / "index.txt").touch()
    (FOLDER / "year").write_text("0")
    for root, year in ROOTS.items():
        issue(root, year, year + 25, None, "keyUsage=critical,keyCertSign,cRLSign")
        issue(f"{root}-ocsp", year, year + 25, root, "extendedKeyUsage=OCSPSigning", "noCheck=yes")
    issue_signer("seal", 0, "root-1")
    for unit in range(6):
        start, usage = max(0, 6 * unit - OVERLAP), "extendedKeyUsage=critical,timeStamping"
        issue_signer(f"unit-{unit}", start, root_of(unit), usage)


class Services(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        (FOLDER / "query").write_bytes(self.rfile.read(int(self.headers["Content-Length"])))
        year = float((FOLDER / "year").read_text())
        root, _, subject = self.path[1:].partition("/")
        if (FOLDER / "down").exists() or (FOLDER / f"down-{subject}").exists() or root and year > ROOTS[root] + 25:
            return self.send_error(503)
        if root:
            # A CA forgets expired certificates.
            rows = (FOLDER / "index.txt").read_text().splitlines(keepends=True)
            known = (row for row in rows if ENDS[row.split("/CN=")[1].strip()] > year)
            (FOLDER / "known.txt").write_text("".join(known))
            signer = f"-CA {root}.pem -rsigner {root}-ocsp.pem -rkey {root}-ocsp.key"
            kind, line = "ocsp-response", f"ocsp -index known.txt {signer} -ndays 7 -reqin query -respout -"
        else:
            unit = int(year + OVERLAP) // 6
            signer = f"-signer unit-{unit}.pem -inkey unit-{unit}.key -chain {root_of(unit)}.pem"
            kind, line = "timestamp-reply", f"ts -reply -config openssl.cnf -queryfile query {signer}"
        body = openssl(year, line)
        self.send_response(200)
        self.send_header("Content-Type", f"application/{kind}")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    server = HTTPServer(("127.0.0.1", 80), Services)
    create()
    print("ready", flush=True)
    server.serve_forever()
