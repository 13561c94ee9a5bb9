"""Acts as sender, recipient and verifier, with the command `fairpost` and through a gateway."""

import email
import email.policy
import json
import re
from pathlib import Path

from support import eventually, request, shell

ANNA, BEN = "anna@example.org", "ben@example.net"
SECRET = "The lease ends."
LETTER = f"From: {ANNA}\r\nTo: {BEN}\r\nSubject: Notice\r\n\r\n{SECRET}\r\n"


def verify(arguments):
    verdict = shell(f"fairpost verify --cluster cluster.trust {arguments}")
    assert ANNA in verdict and BEN in verdict and re.search(r"Verdict +released", verdict), verdict


def exchange(name):
    """Takes NAME.eml from sealing to a verified proof. The desk must have cluster.trust and ca/."""
    if not Path("ben.card").exists():
        shell(f"""fairpost identity new {ANNA} --out anna.id --ca ca
            fairpost identity new {BEN} --out ben.id --ca ca
            fairpost identity card ben.id > ben.card""")
    Path("letter").write_bytes(LETTER.encode())
    shell(f"fairpost seal --identity anna.id --to ben.card --cluster cluster.trust letter > {name}.eml")
    assert SECRET not in Path(f"{name}.eml").read_text()
    assert SECRET in shell(f"fairpost open --identity ben.id --cluster cluster.trust {name}.eml")
    prove(name)


def prove(name):
    shell(f"fairpost proof --identity anna.id --cluster cluster.trust {name}.eml > proof")
    verify(f"proof --mail {name}.eml")


def find(mailpit, address, what, extract):
    """Returns the first result of `extract` on a mail to this address."""

    def attempt():
        for entry in json.loads(request(f"{mailpit}/api/v1/search?query=to:{address}").body)["messages"]:
            raw = request(f"{mailpit}/api/v1/message/{entry['ID']}/raw").body
            if found := extract(email.message_from_bytes(raw, policy=email.policy.default)):
                return found
        return None

    return eventually(f"{what} for {address}", attempt)


def in_text(pattern):
    return lambda mail: (found := re.search(pattern, mail.get_body(["plain"]).get_content())) and found[0]


def invitation(mailpit, address=BEN):
    return find(mailpit, address, "an invitation", in_text(r"https?://\S+/m/[\w-]+"))


def accept(mailpit, link):
    """Accepts and reads the mail behind this link as Ben, and verifies the certificate that Anna gets."""
    page = request(link)
    assert page.status == 200 and ANNA.encode() in page.body and SECRET.encode() not in page.body, page
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    assert request(f"{link}/code", "", form).status == 303
    code = find(mailpit, BEN, "a code", in_text(r"(?<!\S)\d{6}(?![\w-])"))
    accepted = request(f"{link}/accept", f"code={code}", form)
    assert accepted.status == 303, accepted
    cookie = {"Cookie": accepted.headers["Set-Cookie"].split(";")[0]}
    eventually("the mail's text", lambda: SECRET.encode() in request(f"{link}/mail/whole", headers=cookie).body)

    def certificate(mail):
        return next((part.get_content() for part in mail.walk() if part.get_filename() == "certificate.pdf"), None)

    Path("certificate.pdf").write_bytes(find(mailpit, ANNA, "a certificate", certificate))
    verify("certificate.pdf")
