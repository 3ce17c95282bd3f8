# Stage runner shared by ci/test and ci/nightly. The caller sets $log to a directory for stage output.
# shellcheck shell=bash

mkdir -p "${log:?}"
passed=0 failed=0 skipped=0
times=() chosen=() failures=()

# Sets $chosen, and exits if a stage does not exist.
choose() { # known stages as one string, stage...
    local known="$1" name
    shift
    for name in "$@"; do
        if [[ " $known " != *" $name "* ]]; then
            echo "$0: unknown stage '$name'; the stages are: $known" >&2
            exit 2
        fi
    done
    chosen=("$@")
}

wanted() { [[ " ${chosen[*]} " == *" $1 "* ]]; }

skip() { # name, reason
    skipped=$((skipped + 1))
    printf '%-16s skipped: %s\n' "$1" "$2"
}

# Runs a stage and counts the tests in its output; a stage without tests counts as one.
stage() { # name, command...
    local name="$1" file="$log/$1.log" skips="$log/$1.skipped" started="$SECONDS"
    local status took p f s early
    shift
    printf '%-16s ' "$name"
    : > "$skips"
    FLURM_SKIP_LOG="$skips" "$@" > "$file" 2>&1 < /dev/null
    status=$?
    took=$((SECONDS - started))
    times+=("$name=${took}s")
    read -r p f s < <(awk '
        /^test result:/ { p += $4; f += $6; s += $8 }
        /^[0-9]+ passed, [0-9]+ failed, [0-9]+ skipped$/ { p += $1; f += $3; s += $5 }
        END { print p + 0, f + 0, s + 0 }' "$file")
    # libtest reports a test that returns early as passed; the harness lists those in $skips.
    early="$(cut -f 1 "$skips" | sort -u | wc -l)"
    p=$((p > early ? p - early : 0)) s=$((s + early))
    if [ "$status" = 0 ] && [ "$f" = 0 ]; then
        printf 'ok in %ss' "$took"
        if [ $((p + s)) -gt 0 ]; then printf ', %s tests' "$p"; else p=1; fi
        [ "$s" = 0 ] || printf ', %s skipped' "$s"
        echo
        sed -n 's/^CI: /                   /p' "$file"
    else
        [ "$f" -gt 0 ] || f=1
        printf 'FAILED in %ss (exit status %s)\n' "$took" "$status"
        failures+=("$name" "$(grep -aE -A 2 'panicked at|^test .* FAILED|^FAILED' "$file" | cut -c 1-400 | head -n 20)")
        # The first failure may be far above the end of the log.
        grep -anE -A 6 '(\.\.\. |^)FAILED|panicked at|^error|^---- ' "$file" | head -n 120 | sed 's/^/    /'
        echo "    ... the end of $file:"
        tail -n 60 "$file" | sed 's/^/    /'
    fi
    passed=$((passed + p)) failed=$((failed + f)) skipped=$((skipped + s))
}

# Starts a check whose result `collect` reports later. The exit status goes through a file, because
# bash may forget that of a child that ended long ago, and `wait` then returns 127.
background() { # name, niceness, command...
    local file="$log/$1-background" niceness="$2"
    shift 2
    rm -f "$file.status"
    (
        [ "$niceness" = 0 ] || renice -n "$niceness" -p "$BASHPID" > /dev/null
        "$@"
        echo "$?" > "$file.status"
    ) > "$file.log" 2>&1 < /dev/null &
}

# Waits for a background check, prints its output and returns its status. A killed check fails.
collect() { # name, process ID
    local file="$log/$1-background" status=1
    wait "$2" 2> /dev/null
    cat "$file.log"
    read -r status < "$file.status"
    return "$status"
}

# Prints the failures again, since often only the end of the output is kept, and the totals. Fails if a
# stage did.
summary() {
    echo
    [ "${#failures[@]}" = 0 ] || printf 'stage %s failed:\n%s\n' "${failures[@]}"
    echo "times: ${times[*]} total=${SECONDS}s"
    echo "$passed passed, $failed failed, $skipped skipped"
    [ "$failed" -eq 0 ]
}
