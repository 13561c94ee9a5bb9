#!/usr/bin/env python3
"""Passes the gateway's SMS on to Twilio's Messages API.

Usage: twilio_sms.py PORT, with TWILIO_ACCOUNT_SID, TWILIO_AUTH_TOKEN, TWILIO_FROM and SMS_TOKEN in the environment.
SMS_TOKEN is the content of the gateway's sms.token_file. TWILIO_URL selects another region.
"""

import base64
import hmac
import json
import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

ACCOUNT, SENDER = os.environ["TWILIO_ACCOUNT_SID"], os.environ["TWILIO_FROM"]
LOGIN = base64.b64encode(f"{ACCOUNT}:{os.environ['TWILIO_AUTH_TOKEN']}".encode()).decode()
URL = f"{os.environ.get('TWILIO_URL', 'https://api.twilio.com')}/2010-04-01/Accounts/{ACCOUNT}/Messages.json"
BEARER = f"Bearer {os.environ['SMS_TOKEN']}".encode()
# Twilio's codes for a recipient's number: invalid, a short code, premium, opted out, not mobile, a landline.
BAD_NUMBER = (21211, 21265, 21268, 21610, 21614, 21635)


def failure(status: int, body: bytes) -> tuple[int, bytes]:
    """Twilio answers 400 for problems of the account too, whereas the gateway takes it for a wrong number."""
    try:
        error = json.loads(body)
        if status == 400 and error["code"] in BAD_NUMBER:
            return 400, str(error["message"]).encode()
    except (ValueError, KeyError, TypeError):
        pass
    return (status if status >= 500 else 503), body


def send(number: str, text: str) -> tuple[int, bytes]:
    """The status and the body for the gateway."""
    form = urlencode({"From": SENDER, "To": number, "Body": text}).encode()
    try:
        with urlopen(Request(URL, form, {"Authorization": f"Basic {LOGIN}"}), timeout=8):
            return 200, b""
    except HTTPError as error:
        return failure(error.code, error.read(8000))
    except OSError as error:
        # The SMS may have been sent, so the gateway keeps its code valid.
        return 504, str(error).encode()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        status, body = 401, b""
        if hmac.compare_digest(self.headers.get("Authorization", "").encode(), BEARER):
            sms = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            status, body = send(sms["to"], sms["text"])
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
    print(f"http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
