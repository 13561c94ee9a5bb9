#!/usr/bin/env python3
"""Sends one personalised certified mail for each row of a CSV file.

    export FAIRPOST_API=https://certified.example.org FAIRPOST_KEY=fp_...
    python3 bulk.py --campaign rent-2027 --sender anna@example.org --subject 'Your rent, $name' rows.csv letter.txt

The first row names the columns, in any letter case; one of them is `email`. In subject and letter, $name and
${first_name} stand for the columns "Name" and "First name", and $$ for a dollar sign.

Run the same command again after any failure or kill. A row is identified by the campaign and its cells, so you may
reorder or add rows between runs. Identical rows produce one letter, and an edited row produces a new one.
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
import urllib.request
from string import Template
from typing import Any

MAX_TRIES = 20


def read_text(path: pathlib.Path) -> str:
    """Spreadsheets save UTF-8 with or without a mark, UTF-16, or Windows-1252."""
    data = path.read_bytes()
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16")
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError:
        print(f"{path} is not UTF-8, and is read as Windows-1252", file=sys.stderr)
        return data.decode("cp1252")


def read_rows(path: pathlib.Path) -> dict[int, dict[str, str]]:
    """The rows that are not empty, by their number in the spreadsheet."""
    text = re.sub(r"\Asep=.\r?\n", "", read_text(path))
    separator = max(",;\t", key=re.split(r"[\r\n]", text, maxsplit=1)[0].count)
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=separator)
    columns = [re.sub(r"\W+", "_", name.strip().lower()).replace("e_mail", "email") for name in next(reader, [])]
    if "email" not in columns:
        sys.exit(f"{path}: its first row has no column `email`, only {columns}")
    rows = {}
    for number, cells in enumerate(reader, start=2):
        if any(cell.strip() for cell in cells[len(columns) :]):
            sys.exit(f"{path}: row {number} has more cells than the first row")
        if any(cell.strip() for cell in cells):
            rows[number] = {name: cell.strip() for name, cell in zip(columns, cells, strict=False)}
    return rows


def call(path: str, mail: dict[str, Any] | None = None) -> Any:
    """Repeats a request until the gateway has done or refused it. Raises ValueError for a refused mail."""
    headers = {"Authorization": f"Bearer {os.environ['FAIRPOST_KEY']}", "Content-Type": "application/json"}
    if mail:
        headers["Idempotency-Key"] = mail["reference"]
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
            if error.code < 500 and error.code not in (409, 429):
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
    parser.add_argument("--subject", required=True, type=Template)
    parser.add_argument("rows", type=pathlib.Path)
    parser.add_argument("letter", type=pathlib.Path)
    arguments = parser.parse_args()
    if not {"FAIRPOST_API", "FAIRPOST_KEY"} <= os.environ.keys():
        sys.exit("set FAIRPOST_API and FAIRPOST_KEY")
    letter, mails = Template(read_text(arguments.letter)), {}
    for number, row in read_rows(arguments.rows).items():
        try:
            mails[number] = {
                "from": arguments.sender,
                "to": row["email"],
                "subject": arguments.subject.substitute(row),
                "text": letter.substitute(row),
                "reference": hashlib.sha256(json.dumps([arguments.campaign, row], sort_keys=True).encode()).hexdigest(),
                "metadata": {"campaign": arguments.campaign},
            }
        except (KeyError, ValueError) as error:
            sys.exit(f"nothing was sent: row {number} does not fill the letter: {error}")
    refused = 0
    for number, mail in mails.items():
        # An idempotency key lasts a day, and a reference as long as its mail.
        known = call(f"/v1/mails?reference={mail['reference']}")["mails"]
        try:
            sent = known[0] if known else call("/v1/mails", mail)
            print(f"row {number}: {'already sent' if known else 'sent'} to {sent['to']} as {sent['id']}", flush=True)
        except ValueError as error:
            refused += 1
            print(f"row {number}: refused: {error}", file=sys.stderr)
    sys.exit(f"{refused} rows were refused" if refused else None)


if __name__ == "__main__":
    main()
