#!/usr/bin/env python3
"""Sends one personalised certified mail for each row of a CSV file.

    export FAIRPOST_API=https://certified.example.org FAIRPOST_API_KEY=fp_...
    python3 bulk.py --campaign rent-2027 --sender anna@example.org --subject 'Your rent, $name' rows.csv letter.txt

The first row names the columns, in any letter case; one of them is `email`. In subject, letter and reference, $name
and ${first_name} stand for the columns "Name" and "First name", and $$ for a dollar sign.

Nothing is sent unless every row has an address and fills the letter. Look at the letters with --dry-run first.

Run the same command again after any failure or kill. Within a campaign, a row is skipped if its address already got the
same letter, or one from the same cells. So you may reorder or add rows and columns, or correct the template, between
runs. A change to a cell that the letter uses produces a new letter. A change to the reference does not.
"""

import argparse
import codecs
import csv
import hashlib
import http.client
import io
import json
import os
import pathlib
import re
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from string import Template
from typing import Any

# Earlier versions of this script knew only the first name.
API_KEY = os.environ.get("FAIRPOST_KEY") or os.environ.get("FAIRPOST_API_KEY")
MAX_TRIES = 20
MAX_SUBJECT_BYTES = 900
MAX_REFERENCE_CHARS = 200
# #N/A and #DIV/0! in any language, a column that was too narrow, LibreOffice's Err:502, and digits lost to 1.2E+11.
ERROR_VALUE = re.compile(r"#(N/[ABD]|NV|I/T|SAKNAS|Н/Д|[^\s#]+[!?]|#{2,})|(Err|Fehler) ?:\d{3}|NaN|\d([.,]\d+)?E\+\d\d")
ADDRESS = re.compile(r"(?a:[\w!#$%&'*+/=?^`{|}~-]+(\.[\w!#$%&'*+/=?^`{|}~-]+)*)@([^\W_]+(-+[^\W_]+)*\.)+[^\W\d_][\w-]+")

Row = dict[str, str]
Mail = dict[str, Any]


class Text(Template):
    braceidpattern = r"\w+"

    def columns(self) -> list[str]:
        return [name for found in self.pattern.finditer(self.template) if (name := found["named"] or found["braced"])]


def read_text(path: pathlib.Path, fallback: str) -> str:
    """Spreadsheets save UTF-8 with or without a mark, UTF-16, or the system's code page."""
    data = path.read_bytes()
    if data.startswith((b"PK\x03\x04", b"\xd0\xcf\x11\xe0", b"{\\rtf")):
        raise ValueError(f"{path} is an office document: save it as CSV or plain text")
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16")
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError:
        print(f"{path} is not UTF-8, and is read as {fallback}: see --encoding", file=sys.stderr)
        return data.decode(fallback)


def column_name(heading: str) -> str:
    return re.sub(r"\W+", "_", heading.strip().lower()).replace("e_mail", "email")


def read_rows(text: str, used: list[str]) -> dict[int, Row]:
    """The rows that are not empty, by their number in the spreadsheet."""
    declared = re.match(r'"?sep=(.)"?(\r\n|\r|\n)', text)
    text = text[declared.end() :] if declared else text
    for separator in declared[1] if declared else ",;\t|":
        lines = csv.reader(io.StringIO(text, newline=""), delimiter=separator)
        first, headings = next(((n, cells) for n, cells in enumerate(lines, 1) if "".join(cells).strip()), (0, []))
        columns = [column_name(heading) for heading in headings]
        if "email" in columns:
            break
    for name in ["email", *used]:
        if columns.count(name) != 1:
            raise ValueError(f"the first row must have one column `{name}`, and has {columns.count(name)}: {headings}")
    rows, number = {}, 0
    try:
        for number, cells in enumerate(csv.reader(io.StringIO(text, newline=""), delimiter=separator, strict=True), 1):
            if "".join(cells[len(columns) :]).strip():
                raise ValueError(f"row {number} has more cells than the first row")
            if number > first and "".join(cells).strip():
                rows[number] = {name: cell.strip() for name, cell in zip(columns, cells, strict=False)}
    except csv.Error as error:
        raise ValueError(f"row {number + 1} has a misplaced quotation mark: {error}") from None
    return rows


def digest(*values: object) -> str:
    return hashlib.sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()


def cells_for(columns: list[str], row: Row, optional: list[str]) -> Row:
    cells = {name: row.get(column_name(name), "") for name in columns}
    for name, cell in cells.items():
        if ERROR_VALUE.fullmatch(cell):
            raise ValueError(f"column `{name}` has {cell}, a spreadsheet's error or shortened value")
        if not cell and column_name(name) not in optional:
            raise ValueError(f"column `{name}` is empty (if it may be, give --optional {name})")
    return cells


def one_line(text: str) -> str:
    return re.sub(r"[\s\x00-\x1f\x7f-\x9f]+", " ", text).strip()


def reference(row: Row, arguments: argparse.Namespace) -> str | None:
    text = one_line(arguments.reference.substitute(cells_for(arguments.reference.columns(), row, arguments.optional)))
    if len(text) > MAX_REFERENCE_CHARS:
        raise ValueError(f"the reference must have at most {MAX_REFERENCE_CHARS} characters")
    return text or one_line(arguments.campaign)[:MAX_REFERENCE_CHARS] or None


def compose(row: Row, letter: Text, arguments: argparse.Namespace) -> Mail:
    named = re.fullmatch(r"[^<>@\r\n]*<(.*)>", row.get("email", ""))
    address = (named[1] if named else row.get("email", "")).lower()
    if not ADDRESS.fullmatch(address):
        raise ValueError(f"column `email` has {address!r}, not one address (delete any row of totals)")
    cells = cells_for(arguments.subject.columns() + letter.columns(), row, arguments.optional)
    subject, text = arguments.subject.substitute(cells), letter.substitute(cells)
    if re.search(r"[\x00-\x1f\x7f-\x9f]", subject) or len(subject.encode()) > MAX_SUBJECT_BYTES:
        raise ValueError(f"the subject must be one line of at most {MAX_SUBJECT_BYTES} bytes")
    # Saving a file again turns 980.00 into 980, and 12.50 into 12.5.
    plain = {name: re.sub(r"^(-?\d+)(?:[.,]00?|([.,]\d)0)$", r"\1\2", cell).split() for name, cell in cells.items()}
    return {
        "from": arguments.sender,
        "to": row["email"],
        "subject": subject,
        "text": text,
        **({"last_day": arguments.last_day} if arguments.last_day else {}),
        "reference": reference(row, arguments),
        "metadata": {
            "campaign": arguments.campaign,
            "row": digest(arguments.campaign, row),
            "letter": digest(arguments.campaign, address, subject.split(), text.split()),
            "cells": digest(arguments.campaign, address, plain),
        },
    }


def compose_all(arguments: argparse.Namespace) -> dict[int, Mail]:
    letter = Text(read_text(arguments.letter, arguments.encoding))
    used = [column_name(name) for text in (arguments.subject, letter, arguments.reference) for name in text.columns()]
    mails, problems = {}, []
    for number, row in read_rows(read_text(arguments.rows, arguments.encoding), used).items():
        try:
            mails[number] = compose(row, letter, arguments)
        except ValueError as error:
            problems.append(f"row {number}: {error}")
    if problems:
        raise ValueError("\n".join(problems))
    return mails


def marks(mail: Mail) -> set[str]:
    """Two mails that share any of these are the same letter."""
    metadata = mail["metadata"]
    # Earlier versions of this script had the row's digest as the reference.
    return {metadata.get("row", mail["reference"]), metadata.get("letter"), metadata.get("cells")} - {None}


def sent_to(address: str) -> dict[str, Mail]:
    """The gateway's mails to an address, by their marks. They outlast an idempotency key."""
    query, found = {"to": address, "limit": "100"}, dict[str, Mail]()
    while True:
        page = call(f"/v1/mails?{urllib.parse.urlencode(query)}")
        found |= {mark: mail for mail in page["mails"] for mark in marks(mail)}
        if not page["next"]:
            return found
        query["cursor"] = page["next"]


def call(path: str, mail: Mail | None = None) -> Any:
    """Repeats a request until the gateway has done or refused it. Raises ValueError for a refused mail."""
    headers = {"Authorization": f"Bearer {API_KEY}", "Content-Type": "application/json"}
    if mail:
        headers["Idempotency-Key"] = mail["metadata"]["letter"]
    body = json.dumps(mail).encode() if mail else None
    request = urllib.request.Request(os.environ["FAIRPOST_API"].rstrip("/") + path, body, headers)
    for tries in range(MAX_TRIES):
        pause = min(2**tries, 60)
        try:
            with urllib.request.urlopen(request, timeout=120) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            if error.code in (413, 422):
                raise ValueError(json.load(error)["detail"]) from None
            if error.code < 500 and "Retry-After" not in error.headers:
                sys.exit(f"{error}: {error.read().decode(errors='replace')}")
            pause = int(error.headers.get("Retry-After", pause))
        except (OSError, http.client.HTTPException) as error:
            print(f"{error}; trying again", file=sys.stderr)
        time.sleep(pause)
    sys.exit("the gateway does not answer: run the same command again later")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--campaign", required=True, help="a name that no other mailing of yours has")
    parser.add_argument("--sender", required=True)
    parser.add_argument("--subject", required=True, type=Text)
    parser.add_argument(
        "--reference", default="", type=Text, help="for your records, such as 'rent $flat'; by default the campaign"
    )
    parser.add_argument("--last-day", metavar="DATE", help="the last day for accepting, such as 2027-03-29")
    parser.add_argument(
        "--optional", metavar="COLUMN", action="append", default=[], type=column_name, help="a column that may be empty"
    )
    parser.add_argument("--encoding", default="Windows-1252", help="for files that are not Unicode (%(default)s)")
    parser.add_argument("--dry-run", action="store_true", help="print the letters, and send nothing; needs no key")
    parser.add_argument("rows", type=pathlib.Path)
    parser.add_argument("letter", type=pathlib.Path)
    arguments = parser.parse_args()
    is_online = "FAIRPOST_API" in os.environ and bool(API_KEY)
    if not is_online and not arguments.dry_run:
        sys.exit("set FAIRPOST_API and FAIRPOST_API_KEY")
    try:
        mails = compose_all(arguments)
        addresses = {mail["to"] for mail in mails.values() if is_online}
        known = {mark: mail for address in addresses for mark, mail in sent_to(address).items()}
    except (OSError, LookupError, ValueError, csv.Error) as error:
        sys.exit(f"nothing was sent:\n{error}")
    refused = 0
    for number, mail in mails.items():
        sent = next((known[mark] for mark in marks(mail) if mark in known), None)
        if sent:
            print(f"row {number}: already sent to {sent['to']} as {sent['id']}", flush=True)
        elif arguments.dry_run:
            print(f"row {number}: would be sent to {mail['to']}\nReference: {mail['reference']}")
            print(f"Subject: {mail['subject']}\n\n{mail['text']}\n")
            known |= {mark: {**mail, "id": f"row {number}"} for mark in marks(mail)}
        else:
            try:
                answer = call("/v1/mails", mail)
                known |= dict.fromkeys(marks(mail), answer)
                print(f"row {number}: sent to {answer['to']} as {answer['id']}", flush=True)
            except ValueError as error:
                refused += 1
                print(f"row {number}: refused: {error}", file=sys.stderr)
    sys.exit(f"{refused} rows were refused" if refused else None)


if __name__ == "__main__":
    main()
