# Simulation stages of ci/test, which sources this file after ci/stages.sh.
# shellcheck shell=bash disable=SC2154

# ci/special builds it.
simulator="${FLURM_SIM:-$target/special/release/flurm-sim}"

# All scenarios that must pass, apart from the micro tier.
sound=(scenarios/fast scenarios/slow scenarios/rare scenarios/upgrade scenarios/swarm)

# A fixed range, so that the same tree gives the same verdict. ci/nightly sets a fresh start.
first_seed="${FLURM_SEED:-1}"
# Seeds per scenario, in the gate and with --all: fast and other scenarios in full worlds, all of them in
# light worlds, micro scenarios in light and in full worlds, and swarms in light worlds.
seeds=(2 1 2 100 10 150)
[ -z "${all[*]}" ] || seeds=(4 2 3 1720 50 300)
seeds_fast="${FLURM_SEEDS_FAST:-${seeds[0]}}"
seeds_rare="${FLURM_SEEDS_RARE:-${seeds[1]}}"
seeds_light="${FLURM_SEEDS_LIGHT:-${seeds[2]}}"
seeds_micro="${FLURM_SEEDS_MICRO:-${seeds[3]}}"
seeds_micro_full="${FLURM_SEEDS_MICRO_FULL:-${seeds[4]}}"
seeds_swarm="${FLURM_SEEDS_SWARM:-${seeds[5]}}"
# Seeds per scenario that run twice to check determinism, and that run on all three engines.
seeds_paired="${FLURM_SEEDS_PAIRED:-1}"
seeds_engines="${FLURM_SEEDS_ENGINES:-${FLURM_SEEDS_JUDGED:-1}}"
# Those two checks test the simulator more than the product, so by default they take a fixed
# sample of the scenarios. --deep, or a number of seeds as in ci/nightly, selects all.
paired=(
    scenarios/fast/{first_job,history_survives_failures,log_survives_crashes,members_change}.toml
    scenarios/fast/{power_fails_everywhere,steps_in_allocations,the_network_misbehaves}.toml
    scenarios/rare/{random_faults_batch_jobs,random_faults_scheduler,clocks_disagree}.toml
    scenarios/upgrade/upgrade_under_faults.toml scenarios/micro/{commit_to_reply,record_to_fork}.toml
)
compared=("${paired[@]}")
[ -z "${deep[*]}${FLURM_SEEDS_PAIRED:-}" ] || paired=("${sound[@]}" scenarios/micro)
[ -z "${deep[*]}${FLURM_SEEDS_ENGINES:-}${FLURM_SEEDS_JUDGED:-}" ] || compared=("${sound[@]}" scenarios/micro)
# Planted bugs that need many seeds run only with --deep. The oracle of each catches another one here.
slow_to_catch=(
    a_bad_node_swallows_jobs a_clock_that_jumps_kills_jobs a_deposed_leader_gives_orders
    a_follower_reads_before_it_has_caught_up
    a_late_epilog_frees_the_next_attempt a_lost_node_is_not_fenced
    a_retry_after_a_snapshot_is_a_second_job a_stale_report_ends_the_next_attempt
    a_job_gets_cores_far_from_its_gpu a_submission_of_unknown_fate_is_refused a_vote_is_forgotten
    an_unfenced_job_is_requeued an_update_is_acknowledged_and_dropped any_controller_shows_the_queue
)
# Only --deep searches for the marks that a scenario lists as `rarely_reached`.
required_marks=common
[ -z "${deep[*]}" ] || slow_to_catch=() required_marks=all

# Runs flurm-sim, and counts each scenario as one test.
simulated() { # command...
    local shown status
    shown="$("$@")"
    status=$?
    printf '%s\n' "$shown"
    printf '%s\n' "$shown" | awk '
        /^scenarios\/.*: [0-9]+ seeds, / { if (/, 0 failed,/) p++; else f++ }
        /^scenarios\/.* caught / { if (/ not caught /) f++; else p++ }
        /never reached:/ { f++ }
        END { printf "test result: %s. %d passed; %d failed; 0 ignored\n", f ? "FAILED" : "ok", p, f }'
    return "$status"
}

sim_fast() {
    simulated "$simulator" run scenarios/fast --seeds "$seeds_fast" \
        --first "$first_seed" --jobs 2 --keep-going --reached "$reached"
}
sim_rare() {
    simulated "$simulator" run "${sound[@]:1}" --seeds "$seeds_rare" \
        --first "$first_seed" --jobs 2 --keep-going --reached "$reached"
}
sim_light() {
    local options=(--world light --first "$first_seed" --jobs 2 --keep-going --reached "$reached")
    simulated "$simulator" run "${sound[@]::4}" --seeds "$seeds_light" "${options[@]}" \
        && simulated "$simulator" run scenarios/swarm --seeds "$seeds_swarm" "${options[@]}"
}
sim_micro() {
    local options=(--first "$first_seed" --jobs 2 --keep-going --reached "$reached")
    simulated "$simulator" run scenarios/micro --world light --seeds "$seeds_micro" "${options[@]}" \
        && simulated "$simulator" run scenarios/micro --seeds "$seeds_micro_full" "${options[@]}"
}
# Checks the marks that the runs above reached, and searches for the required ones that they missed.
sim_marks() {
    "$simulator" run "${sound[@]}" scenarios/micro --seeds 0 --first "$first_seed" --jobs 2 \
        --reached "$reached" --marks "$required_marks"
}
sim_determinism() {
    "$simulator" check-tripwires \
        && "$simulator" check-determinism "${paired[@]}" --seeds "$seeds_paired" --first "$first_seed" --jobs 2
}
# The first seed catches most bugs, so two scenarios run at once rather than two seeds. That seed must
# pass without the bug. So must the first seeds of the scenarios left out, or with --deep of all.
sim_planted() {
    local skipped=(scenarios/negative)
    [ -n "${deep[*]}" ] || mapfile -t skipped < <(printf 'scenarios/negative/%s.toml\n' "${slow_to_catch[@]}")
    find scenarios/negative -name '*.toml' | sort | grep -vxFf <(printf '%s\n' "${skipped[@]}") \
        | FLURM_ALSO_UNPLANTED=1 simulated xargs -n 1 -P 2 "$simulator" run --jobs 1 --keep-going \
        && readme_replay_fails \
        && FLURM_UNPLANTED=1 simulated "$simulator" run "${skipped[@]}" --seeds "$seeds_rare" \
            --first "$first_seed" --jobs 2 --keep-going
}
# A change of timing can make the README's seed pass.
readme_replay_fails() {
    local command
    read -ra command < <(grep -m 1 '^ci/replay scenarios/negative/' README.md)
    [[ "$(FLURM_SIM="$simulator" "${command[@]}")" == *" failed: job_exists_once "* ]] && return
    echo "the README's replay finds no bug; choose another seed, and regenerate its picture"
    return 1
}
sim_engines() {
    simulated "$simulator" compare-engines "${compared[@]}" --seeds "$seeds_engines" \
        --first "$first_seed" --jobs 2 --keep-going
}

# Reached marks accumulate over the stages; `marks` alone continues from the last run.
reached="$log/reached"
simulation_stages() {
    wanted simulation && wanted marks && rm -f "$reached"
    wanted simulation && stage simulation sim_fast
    wanted rare && stage rare sim_rare
    wanted light && stage light sim_light
    wanted micro && stage micro sim_micro
    wanted marks && stage marks sim_marks
    wanted determinism && stage determinism sim_determinism
    wanted planted && stage planted sim_planted
    wanted engines && stage engines sim_engines
}
