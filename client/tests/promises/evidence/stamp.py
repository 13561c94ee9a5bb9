"""Adds two document time stamps with pyHanko, as an archive does over the years: stamp.py URL PDF"""

import sys
from pathlib import Path

from pyhanko.pdf_utils.incremental_writer import IncrementalPdfFileWriter
from pyhanko.sign.signers import PdfTimeStamper
from pyhanko.sign.timestamps import HTTPTimeStamper

for digest in ["sha256", "sha512"]:
    with Path(sys.argv[2]).open("r+b") as file:
        stamper = PdfTimeStamper(HTTPTimeStamper(sys.argv[1]))
        stamper.timestamp_pdf(IncrementalPdfFileWriter(file), digest, in_place=True)
