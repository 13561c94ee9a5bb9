"""Validates a seal with pyHanko from the file's own revocation data alone, which level B-LT must allow."""

import sys

from pyhanko.keys import load_cert_from_pemder
from pyhanko.pdf_utils.reader import PdfFileReader
from pyhanko.sign.validation import DocumentSecurityStore, validate_pdf_signature

with open(sys.argv[1], "rb") as file:
    reader = PdfFileReader(file)
    options = {"trust_roots": [load_cert_from_pemder(sys.argv[2])], "revocation_mode": "require"}
    context = DocumentSecurityStore.read_dss(reader).as_validation_context(options | {"allow_fetching": False})
    status = validate_pdf_signature(reader.embedded_signatures[0], context, context)
    print(status.pretty_print_details())
    sys.exit(0 if status.bottom_line and status.timestamp_validity.trusted else 1)
