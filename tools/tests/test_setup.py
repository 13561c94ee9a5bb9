"""Tests which systems tools/setup refuses."""

import subprocess
import unittest
from pathlib import Path

SETUP = Path(__file__).resolve().parents[1] / "setup"


class Systems(unittest.TestCase):
    def test_only_linux_gets_past_the_first_check(self):
        for system, expected in [("Darwin", "only on Linux"), ("Linux", "usage")]:
            # The wrong argument keeps it from installing anything.
            script = f'uname() {{ echo {system}; }}; . "$0" wrong'
            result = subprocess.run(["bash", "-c", script, SETUP], capture_output=True, text=True, check=False)
            self.assertEqual(result.returncode, 1)
            self.assertIn(expected, result.stderr)
