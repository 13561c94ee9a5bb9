"""The parts of tools/test. tools/tests/test_runner.py tests them."""
