#!/usr/bin/env bash
# What users stored with each released version opens in this one, and programs written against it keep working: runs the check of
# every folder in tests/released with the programs in target/debug. Takes root: each check has a network of its own, since the released
# trust files name the servers' addresses.
#
#     tests/released.sh [COMMIT]
#
# The releases' SDK programs are compiled in client/tests/promises/released.rs.
set -euo pipefail
cd "$(dirname "$0")/.."

binaries=${CARGO_TARGET_DIR:-target}/debug
for release in tests/released/${1:-*}/; do
    echo "released ${release#tests/released/}"
    # The shell outside waits; whatever a check started ends with its namespace of processes.
    unshare --net --pid --fork --mount-proc --kill-child \
        bash -c 'ip link set lo up && exec "$@"' check "${release}check" "$binaries" 23000 proto/api
done
