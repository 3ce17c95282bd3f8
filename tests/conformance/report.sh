#!/usr/bin/env bash
# Prints the page of one suite from the verdicts of one `ci/conformance --update`.
#
#   report.sh WORK RELEASE
#
# WORK/flurm has a line `RELEASE TEST VERDICT` for every test, and WORK/slurm for those that did not pass.
set -euo pipefail
work="$1" release="$2" here="$(dirname "$0")"

# Prints `TEST<TAB>FLURM'S VERDICT<TAB>SLURM'S VERDICT<TAB>REASON` for each test of a release.
joined() { # release
    awk -v release="$1" -v OFS='\t' '
        FILENAME == ARGV[1] { name = $1; verdict = $2; sub(/^[^ ]+ [^ ]+ /, ""); reason[name, verdict] = $0; next }
        $1 != release { next }
        FILENAME == ARGV[2] { slurm[$2] = $3; next }
        { print $2, $3, slurm[$2], (($2, $3) in reason) ? reason[$2, $3] : "not reviewed" }
    ' "$here/$1" "$work/slurm" "$work/flurm" | sort -V
}

totals() { # title; joined lines on standard input
    awk -F '\t' -v title="$1" '
        { count[$2]++ }
        $3 == "pass" { missed++ }
        END {
            printf "| %s | %d | %d | %d | %d | %d | %.1f %% |\n", title, NR, count["pass"],
                NR - count["pass"] - count["skip"], count["skip"], missed,
                100 * count["pass"] / (count["pass"] + missed)
        }'
}

# Prints the tests that did not pass, one row for each combination of verdicts and reason.
rows() { # release, whether Slurm passes them (1 or 0)
    printf '| Tests | FLURM | Slurm | Reason |\n|---|---|---|---|\n'
    joined "$1" | awk -F '\t' -v passes="$2" '
        $2 != "pass" && ($3 == "pass") == passes {
            key = $2 " | " $3 " | " $4
            if (!(key in tests)) order[++keys] = key
            sub(/^test_?/, "", $1)
            tests[key] = tests[key] " " $1
        }
        END { for (at = 1; at <= keys; at++) printf "|%s | %s |\n", tests[order[at]], order[at] }'
}

if [ "$release" = 22.05 ]; then
    option=suite other='The [current suite](conformance.md) has its own page.'
    suite="Slurm 22.05.9's Expect and Python tests, with Debian's 22.05 clients."
else
    option=current other="\`ci/conformance --suite PATH\` runs the suite of 22.05.9 against [its expected verdicts](../../tests/conformance/22.05)."
    suite="the Python tests of Slurm's master branch (cbbe393367, August 2026), with Debian's 26.05 clients, as an unprivileged user. Those that
need other settings or nodes run with \`--auto-config\`, where the suite configures and starts the daemons itself."
fi

cat <<PAGE
# Slurm's own testsuite against FLURM, with clients of $release

\`ci/conformance --$option PATH --update\` writes this page from one run of an unmodified suite:
$suite
$other

Each test runs once, on a new cluster on loopback that [tests/conformance](../../tests/conformance) describes: by default one
controller and four nodes of four CPUs. A Python file counts as one test, which fails if any of its cases does. Each test
that FLURM does not pass is repeated with Slurm's daemons of the clients' release on the same set-up.

| Clients | Tests | Passed | Failed | Skipped | Passed by Slurm only | Share |
|---|---|---|---|---|---|---|
$(joined "$release" | totals "$release")

The share is the tests that FLURM passes, divided by those that either system passes.

## Passed by Slurm only

$(rows "$release" 1)

## Passed by neither

$(rows "$release" 0)
PAGE
