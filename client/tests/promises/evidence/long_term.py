"""Validates seals with pyHanko, offline: long_term.py ROOTS PDF...

Prints a line for each file: B-LT if its own revocation data suffices, B-T if seal and time stamp are trusted without
it, B-B if only the seal is, and otherwise "intact" or "broken". Later revisions are ignored, and the time is that
of sealing, so that saved files don't expire.
"""

import sys
from datetime import timedelta
from pathlib import Path

from pyhanko.keys import load_certs_from_pemder
from pyhanko.pdf_utils.reader import PdfFileReader
from pyhanko.sign.validation import DocumentSecurityStore, validate_pdf_signature


def level(reader, roots):
    signature = reader.embedded_signatures[0]
    moment = signature.self_reported_timestamp + timedelta(minutes=1)
    for mode, reached in [("require", "B-LT"), ("soft-fail", "B-T")]:
        options = {"trust_roots": roots, "revocation_mode": mode, "allow_fetching": False, "moment": moment}
        context = DocumentSecurityStore.read_dss(reader).as_validation_context(options)
        status = validate_pdf_signature(signature, context, context, skip_diff=True)
        if status.trusted and status.timestamp_validity.trusted:
            return reached
    return "B-B" if status.trusted else "intact" if status.intact and status.valid else "broken"


for name in sys.argv[2:]:
    with Path(name).open("rb") as file:
        print(name, level(PdfFileReader(file), list(load_certs_from_pemder([sys.argv[1]]))))
