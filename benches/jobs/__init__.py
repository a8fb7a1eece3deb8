"""Whole jobs through the command line and the clients, beside Valkey. README.md describes the method.

The command starts the `servers` of both systems. The `commands` and the `calls` of the clients are each a `job`, whose
sides run in turn, and whose times become a line of the `table`. Each client runs in one of the `callers`.
A second table has the `stalls` of other calls, during the `background` jobs of a large board and of old `leagues`.
"""
