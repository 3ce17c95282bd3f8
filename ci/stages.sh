# Stage runner shared by ci/test and ci/nightly. The caller sets $log to a directory for stage output.
# shellcheck shell=bash

mkdir -p "${log:?}"
chosen=()
# Stages may run in subshells, side by side, so their results go through files. Each line of `results`
# has a stage's passed, failed and skipped tests.
results="$(mktemp -d)"
touch "$results/results" "$results/failures"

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

# The seconds for which the machine's processors have been busy.
busy_seconds() {
    awk -v ticks="$(getconf CLK_TCK)" '/^cpu / { print int(($2 + $3 + $4 + $7 + $8) / ticks) }' /proc/stat
}
busy_before="$(busy_seconds)"

skip() { # name, reason
    echo "0 0 1" >> "$results/results"
    printf '%-16s skipped: %s\n' "$1" "$2"
}

# Runs a stage and counts the tests in its output; a stage without tests counts as one. Its CPU time
# leaves out processes that nobody waits for, such as step daemons. Output lines that start with `CI: `
# are shown, unless $terse is set.
stage() { # name, command...
    local name="$1" file="$log/$1.log" skips="$log/$1.skipped" TIMEFORMAT='%0R %0U %0S'
    local status took user system times report p f s early
    shift
    : > "$skips"
    { time FLURM_SKIP_LOG="$skips" "$@" > "$file" 2>&1 < /dev/null; } 2> "$results/$name.time"
    status=$?
    read -r took user system < <(tail -n 1 "$results/$name.time")
    times="${took}s, $((user + system))s of CPU"
    read -r p f s < <(awk '
        /^test result:/ { p += $4; f += $6; s += $8 }
        /^[0-9]+ passed, [0-9]+ failed, [0-9]+ skipped$/ { p += $1; f += $3; s += $5 }
        END { print p + 0, f + 0, s + 0 }' "$file")
    # libtest reports a test that returns early as passed; the harness lists those in $skips.
    early="$(cut -f 1 "$skips" | sort -u | wc -l)"
    p=$((p > early ? p - early : 0)) s=$((s + early))
    if [ "$status" = 0 ] && [ "$f" = 0 ]; then
        report="ok in $times"
        if [ $((p + s)) -gt 0 ]; then report+=", $p tests"; else p=1; fi
        [ "$s" = 0 ] || report+=", $s skipped"
        [ -n "${terse:-}" ] || report="$(echo "$report" && sed -n 's/^CI: /                   /p' "$file")"
    else
        [ "$f" -gt 0 ] || f=1
        report="$(echo "FAILED in $times (exit status $status)" && failure_excerpt "$file" | sed 's/^/    /')"
        printf 'stage %s failed:\n%s\n' "$name" \
            "$(grep -aE -A 2 'panicked at|^test .* FAILED|^FAILED' "$file" | cut -c 1-400 | head -n 20)" \
            >> "$results/failures"
    fi
    printf '%-16s %s\n' "$name" "$report"
    echo "$p $f $s" >> "$results/results"
}

# Runs two functions of stages at once. One that is killed counts as a failure.
side_by_side() { # function, function
    { ("$1" >&3; true) | ("$2" >&3; true); } 3>&1 && return
    echo "$1 or $2 was interrupted" >> "$results/failures"
    echo "0 1 0" >> "$results/results"
}

# The first failure may be far above the end of the log.
failure_excerpt() { # log
    grep -anE -A 6 '(\.\.\. |^)FAILED|panicked at|^error|^---- ' "$1" | head -n 120
    echo "... the end of $1:"
    tail -n 60 "$1"
}

# Prints the failures again, since often only the end of the output is kept, and the totals. Fails if a
# stage did.
summary() {
    local passed failed skipped
    echo
    cat "$results/failures"
    read -r passed failed skipped < <(awk '
        { p += $1; f += $2; s += $3 } END { print p + 0, f + 0, s + 0 }' "$results/results")
    rm -r "$results"
    echo "total: ${SECONDS}s, $(($(busy_seconds) - busy_before))s of CPU on the whole machine"
    echo "$passed passed, $failed failed, $skipped skipped"
    [ "$failed" -eq 0 ]
}
