# The unoptimized build, which ci/try, ci/test and the scripts that follow them share.
# shellcheck shell=bash

# Incremental state and debug information only slow down a build that runs once.
export CARGO_INCREMENTAL="${CARGO_INCREMENTAL:-0}" CARGO_PROFILE_DEV_DEBUG=0
if clippy-driver --version > /dev/null 2>&1; then
    RUSTC_WORKSPACE_WRAPPER="$(realpath "$(dirname "${BASH_SOURCE[0]}")/rustc-wrapper")"
    export RUSTC_WORKSPACE_WRAPPER
fi

# Always selects the whole workspace and a test, here a small one. Any other selection resolves other
# features of the dependencies, and compiles everything again.
build_debug() { # targets...
    cargo build --workspace --locked --test=store "$@"
}
