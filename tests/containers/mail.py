"""Acts as sender, recipient and verifier, with the image's commands and through a gateway."""

import email
import email.policy
import json
import os
import re

from runtime import Container
from support import eventually, request

ANNA, BEN = "anna@example.org", "ben@example.net"
SECRET = "The lease ends in June."
LETTER = f"From: {ANNA}\r\nTo: {BEN}\r\nSubject: Notice\r\n\r\n{SECRET}\r\n"


class Desk:
    """A user's machine, which runs the image's commands in a directory."""

    def __init__(self, runtime, directory, host, mounts=()):
        self.runtime, self.directory = runtime, directory
        directory.mkdir()
        self.container = Container(host, [(directory, runtime.config["WorkingDir"], False), *mounts], ["/tmp"])
        self.give(directory)

    def give(self, path):
        os.chown(path, *map(int, self.runtime.config["User"].split(":")))

    def run(self, line, to=None, **options):
        output = self.runtime.run(self.container, *line.split(), **options).stdout
        if to:
            self.write(to, os.fsencode(output))
        return output

    def write(self, name, content):
        (self.directory / name).write_bytes(content)
        self.give(self.directory / name)

    def verify(self, arguments):
        verdict = self.run(f"fairpost verify --cluster cluster.trust {arguments}")
        assert ANNA in verdict and BEN in verdict and re.search(r"Verdict +released", verdict), verdict


def exchange(desk):
    """Takes a mail from sealing to a verified proof. `desk` must have cluster.trust and ca/."""
    desk.run(f"fairpost identity new {ANNA} --out anna.id --ca ca")
    desk.run(f"fairpost identity new {BEN} --out ben.id --ca ca")
    desk.run("fairpost identity card ben.id", to="ben.card")
    desk.write("mail.eml", LETTER.encode())
    sealed = desk.run(
        "fairpost seal --identity anna.id --to ben.card --cluster cluster.trust mail.eml", to="sealed.eml"
    )
    assert SECRET not in sealed
    assert SECRET in desk.run("fairpost open --identity ben.id --cluster cluster.trust sealed.eml")
    desk.run("fairpost proof --identity anna.id --cluster cluster.trust sealed.eml", to="proof")
    desk.verify("proof --mail sealed.eml")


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


def invitation(mailpit):
    return find(mailpit, BEN, "an invitation", in_text(r"http://\S+/m/[\w-]+"))


def accept(mailpit, link):
    """Accepts and reads the mail behind this link as Ben. Returns the delivery certificate that Anna gets."""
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

    return find(mailpit, ANNA, "a certificate", certificate)
