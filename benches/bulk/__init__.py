"""Bulk data over long links and slow volumes, as shares of their limits. README.md describes the method.

For each of the `rows`, the command lets `measure` find the limit with a `plain` program, and then the speed of a
`cluster` of the program in `node/`. Both run on a `rig`, which has the links and slow syncs of `availability`.
The `table` judges the results.
"""

KIB = 1 << 10
MIB = 1 << 20
MB = 1_000_000
