#!/usr/bin/env bash
# Checks that what users stored with each release opens in this version, and that what the latest release's manual shows
# keeps working: runs the `check` of every directory in tests/released with what `cargo build --workspace` has built.
# Requires root: each check has its own network, since the released trust files name the servers' addresses.
#
#     tests/released.sh [COMMIT]
#
# The manual's Rust examples are compiled by client/tests/promises/released.rs and tools/check-api.
set -euo pipefail
cd "$(dirname "$0")/.."

binaries=${CARGO_TARGET_DIR:-target}/debug
package=$(mktemp -d)
trap 'rm -rf "$package"' EXIT
for release in tests/released/${1:-*}/; do
    echo "released ${release#tests/released/}"
    python=()
    if [ -d "${release}python" ]; then
        # The files of the wheel, without compiling the SDK again.
        cp -r client/python-sdk/python/fairpost "$package"
        cp "$binaries/libfairpost_python.so" "$package/fairpost/_native.abi3.so"
        python=(python3)
    fi
    # The shell outside waits; whatever a check started ends with its namespace of processes.
    PYTHONPATH=$package unshare --net --pid --fork --mount-proc --kill-child \
        bash -c 'ip link set lo up && exec "$@"' check "${release}check" "$binaries" 23000 proto/api "${python[@]}"
done
