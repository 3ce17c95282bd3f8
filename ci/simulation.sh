# Simulation stages of ci/test, which sources this file: it gives `wanted`, `stage` and the numbers.
# shellcheck shell=bash disable=SC2154

# ci/special builds it.
simulator="$target/special/release/flurm-sim"

# All scenarios that must pass.
sound=(scenarios/fast scenarios/slow scenarios/rare scenarios/upgrade)

# Fresh seeds differ from commit to commit, and are the same for the same commit.
first_seed="$((16#$(git rev-parse --short=8 HEAD 2> /dev/null || echo 1)))"

# Runs flurm-sim, shows what it says of each scenario, and counts each as one test.
simulated() { # command...
    local shown status
    shown="$("$@")"
    status=$?
    printf '%s\n' "$shown"
    printf '%s\n' "$shown" | awk '
        /^scenarios\/.*: [0-9]+ seeds, / { print "CI: " $0; if (/, 0 failed,/) p++; else f++ }
        /^scenarios\/.* caught / { print "CI: " $0; if (/ not caught /) f++; else p++ }
        /never reached:/ { f++ }
        END { printf "test result: %s. %d passed; %d failed; 0 ignored\n", f ? "FAILED" : "ok", p, f }'
    return "$status"
}

sim_fast() {
    simulated "$simulator" run scenarios/fast --seeds "$seeds_fast" \
        --first "$first_seed" --jobs 2 --keep-going --reached "$reached"
}
# What is slow, what breaks seldom, and what operators do once a year, with fewer seeds.
sim_rare() {
    simulated "$simulator" run "${sound[@]:1}" --seeds "$seeds_rare" \
        --first "$first_seed" --jobs 2 --keep-going --reached "$reached"
}
sim_light() {
    simulated "$simulator" run "${sound[@]}" --world light --seeds "$seeds_light" \
        --first "$first_seed" --jobs 2 --keep-going --reached "$reached"
}
# Every mark must be reached. For those that the runs above missed, the scenarios that seldom reach them run on.
sim_marks() {
    "$simulator" run "${sound[@]}" --seeds 0 --first "$first_seed" --jobs 2 --reached "$reached" --marks all \
        | sed 's/^sought /CI: &/'
}
sim_determinism() {
    "$simulator" check-tripwires \
        && "$simulator" check-determinism "${sound[@]}" --seeds "$seeds_paired" --first "$first_seed" --jobs 2
}
sim_planted() {
    simulated "$simulator" run scenarios/negative --jobs 2 --keep-going
}
sim_judges() {
    simulated "$simulator" compare-engines "${sound[@]}" --seeds "$seeds_judged" --jobs 2 --keep-going
}

wanted simulator && stage simulator ci/special
# Rare states are gathered over stages; running one of them alone goes on from the last run.
reached="$log/reached"
[ "${#chosen[@]}" -eq 0 ] && rm -f "$reached"
wanted simulation && stage simulation sim_fast
wanted rare && stage rare sim_rare
wanted light && stage light sim_light
wanted marks && stage marks sim_marks
wanted determinism && stage determinism sim_determinism
wanted planted && stage planted sim_planted
wanted judges && stage judges sim_judges
