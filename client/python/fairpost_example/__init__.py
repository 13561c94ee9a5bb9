"""An independent implementation of Fairpost's protocol, written from docs/internals/protocol.md and proto/fairpost.cddl
alone.

It is an example for implementers, to be read with those two. `python -m fairpost_example --help` shows the commands.
"""
