"""A customer of the gateway, who uses its HTTP API and its portal."""

import email
import email.policy
import io
import json
import re
import urllib.error
import urllib.parse
import urllib.request
import zipfile
from dataclasses import dataclass

from mail_site import SENDER, Site
from processes import TIMEOUT, Failure, Report

Table = list[list[str]]


class HttpClient:
    def __init__(self, url: str, headers: dict[str, str]) -> None:
        self._url, self._headers = url, headers
        self._opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor()
        )

    def call(self, path: str, body: bytes | None = None, media_type: str = "application/json") -> tuple[str, bytes]:
        """Returns the path at the end of all redirects, and its content."""
        headers = self._headers | ({"Content-Type": media_type} if body else {})
        try:
            with self._opener.open(urllib.request.Request(self._url + path, body, headers), timeout=TIMEOUT) as answer:
                return answer.url.removeprefix(self._url), answer.read()
        except urllib.error.HTTPError as error:
            raise Failure(f"{path} was answered with {error.code}: {error.read()[-2000:]!r}") from error


class Api(HttpClient):
    def __init__(self, url: str, key: str) -> None:
        super().__init__(f"{url}/v1", {"Authorization": f"Bearer {key}"})

    def json(self, path: str, fields: Report | None = None) -> Report:
        return json.loads(self.call(path, fields and json.dumps(fields).encode() or None)[1])


@dataclass
class Review:
    """The page that shows a mailing before it is sent."""

    path: str
    html: str

    def field(self, name: str) -> str:
        match = re.search(f'name="{name}" value="(.*?)"', self.html)
        return match[1] if match else ""


class Portal(HttpClient):
    def __init__(self, url: str, site: Site) -> None:
        """Signs in with a code by mail."""
        super().__init__(url, {})
        with site.inbox() as inbox, site.delivering(to_recipient=0, to_sender=1):
            self.post("/sign-in", {"address": SENDER})
        mails = (email.message_from_bytes(path.read_bytes(), policy=email.policy.default) for path in inbox.iterdir())
        text = "".join(body.get_content() for mail in mails if (body := mail.get_body(("plain",))))
        self.post("/sign-in/code", {"address": SENDER, "code": re.findall(r"\d{3} \d{3} \d{3}", text)[0]})

    def post(self, path: str, fields: dict[str, str]) -> str:
        return self.call(path, urllib.parse.urlencode(fields).encode(), "application/x-www-form-urlencoded")[0]

    def review(self, subject: str, table: Table, workbook: bytes | None = None) -> Review:
        """Pastes the table, or uploads its workbook."""
        fields = {"mailing": "1", "subject": subject, "text": "The rent rises."}
        parts = {f'"{name}"': value.encode() for name, value in fields.items()}
        if workbook:
            parts['"table_file"; filename="tenants.xlsx"'] = workbook
        else:
            parts['"table"'] = "\n".join(map("\t".join, table)).encode()
        head = "--boundary\r\nContent-Disposition: form-data; name={}\r\n\r\n"
        body = b"".join(head.format(name).encode() + value + b"\r\n" for name, value in parts.items())
        path, page = self.call(
            self.call("/new")[0], body + b"--boundary--\r\n", "multipart/form-data; boundary=boundary"
        )
        if f"Send {len(table):,} letters".encode() not in page and f"Send {len(table)} letters".encode() not in page:
            raise Failure(f"the review does not offer to send {len(table)} letters")
        return Review(path, page.decode())

    def send(self, review: Review) -> None:
        fields = {name: review.field(name) for name in ("revision", "confirmed")}
        if not self.post(review.path, fields | {"send": "1"}).startswith("/mailings/"):
            raise Failure("the mailing has not started")


def workbook(table: Table) -> bytes:
    """Returns the smallest .xlsx file with this table."""
    cell = '<c t="inlineStr"><is><t>{}</t></is></c>'
    rows = "".join(f"<row>{''.join(map(cell.format, row))}</row>" for row in table)
    types = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
    link = '<Relationships><Relationship Id="a" Type="' + types + '/{}" Target="{}"/></Relationships>'
    files = {
        "_rels/.rels": link.format("officeDocument", "xl/workbook.xml"),
        "xl/workbook.xml": f'<workbook xmlns:r="{types}"><sheets><sheet name="A" r:id="a"/></sheets></workbook>',
        "xl/_rels/workbook.xml.rels": link.format("worksheet", "worksheets/sheet1.xml"),
        "xl/worksheets/sheet1.xml": f"<worksheet><sheetData>{rows}</sheetData></worksheet>",
    }
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return content.getvalue()
