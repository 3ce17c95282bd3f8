# Assertions of ci/kubernetes.
# shellcheck shell=bash

wait_seconds_max="${FLURM_KUBERNETES_WAIT:-300}"

die() { echo "ci/kubernetes: $*" >&2; exit 1; }
say() { printf '[%4d s] %s\n' "$SECONDS" "$*"; }
expect() { [ "$2" = "$3" ] || die "$1: expected '$3', got '$2'"; }
prints() { local out && out="$("${@:2}")" && echo "$out" && [ "$out" = "$1" ]; }
matches() { local out && out="$("${@:2}")" && echo "$out" && grep -qE -- "$1" <<< "$out"; }
sorted() { sort | paste -sd ' '; }

eventually() { # description, command
    local deadline=$((SECONDS + wait_seconds_max)) last
    until last="$("${@:2}" 2>&1)"; do
        [ "$SECONDS" -lt "$deadline" ] || die "timed out waiting until $1: $last"
        sleep 1
    done
}

# Fails unless the command fails, and for the given reason.
refused() { # pattern, command
    local out
    ! out="$("${@:2}" 2>&1)" || die "'${*:2}' was accepted: $out"
    grep -qE -- "$1" <<< "$out" || die "'${*:2}' failed, but not with '$1': $out"
}
