"""The dashboard definitions, one per module, and their shared helpers."""
