# The bounded sweep of ci/soak, which sources this file after it has read its options.
# shellcheck shell=bash disable=SC2154

# Name, scenarios, seeds over all of them at scale 1, subcommand and options.
all_parts=(
    "micro-light micro 1800000 explore --world light"
    "micro-full  micro  200000 explore --world full"
    "other-full  other   20000 explore --world full"
    "other-light other   10000 explore --world light"
    "madsim      all      2000 run --engine madsim"
    "turmoil     all      2000 run --engine turmoil"
    "pairs       all      1000 check-determinism"
    "swarm-full  swarm  150000 explore --world full"
    "swarm-light swarm  200000 explore --world light"
)
# The distance between the first seeds of two parts, so that no two run the same seeds.
part_stride=100000000

check_options() {
    local name
    if [ -n "$shard" ]; then
        [ "$mode" = sweep ] || die "--shard goes with --sweep only"
        [[ "$shard" =~ ^[1-9][0-9]*/[1-9][0-9]*$ && "${shard%/*}" -le "${shard#*/}" ]] \
            || die "invalid shard '$shard': expected I/N with 1 <= I <= N"
        shards="${shard#*/}" shard="${shard%/*}"
    fi
    [[ "$shards" =~ ^[1-9][0-9]*$ ]] || die "invalid number of shards '$shards'"
    [[ "${scale:=1}" =~ ^[0-9]*\.?[0-9]+$ && "$scale" =~ [1-9] ]] \
        || die "invalid scale '$scale': expected a positive number, such as 0.01"
    [[ "$first" =~ ^(0|[1-9][0-9]{0,17})?$ ]] || die "invalid first seed '$first'"
    for name in ${parts//,/ }; do
        [[ " ${all_parts[*]%% *} " == *" $name "* ]] \
            || die "unknown part '$name'; the parts are: ${all_parts[*]%% *}"
    done
    [ -n "$first" ] || [ ! -e "$folder/plan" ] || first="$(sed -n 's/^first=//p' "$folder/plan")"
    [ -n "$first" ] || [ "$mode" != merge ] || die "$folder holds no sweep"
    [ -n "$first" ] || [ -z "$shard" ] || [ "$shards" = 1 ] \
        || die "--shard needs --first, the same for every shard"
    : "${first:=$(shuf -i 1000000000-999999999999 -n 1)}"
}

# Records the sweep in its directory. Results of another build or range must not pass for its own.
check_plan() {
    local plan draft
    plan="$(printf '%s\n' "first=$first" "scale=$scale" "shards=$shards" \
        "simulator=$(sha256sum < "$simulator" | cut -c 1-16)" \
        "scenarios=$(sha256sum "${files[@]}" | sha256sum | cut -c 1-16)")"
    if [ ! -e "$folder/plan" ]; then
        draft="$folder/plan.${shard:-0}"
        echo "$plan" > "$draft" && mv "$draft" "$folder/plan" || exit 2
    fi
    diff "$folder/plan" - <<< "$plan" >&2 \
        || die "$folder holds another sweep; repeat its options, or choose another --dir"
}

# Prints the scenario files of a part. A file that sets `seed` has no fresh seeds.
files_of() { # micro, swarm, other or all; subcommand and options...
    local tier="$1" file
    for file in "${files[@]}"; do
        case "$tier:/$file" in
            other:*/micro/*) continue ;;
            micro:*/micro/* | swarm:*/swarm/* | other:* | all:*) ;;
            *) continue ;;
        esac
        ! grep -q '^seed *=' "$file" || continue
        if [[ "$*" == *"--world light"* ]]; then
            [[ "$("$simulator" run "$file" --seeds 0 --world light 2>&1)" != *"light worlds do not"* ]] \
                || continue
        fi
        echo "$file"
    done
}

# Sets $runs to the names of the chosen parts that have scenarios, and $lines to their arguments.
list_parts() {
    local nth name tier total options chosen seeds
    runs=() lines=()
    for nth in "${!all_parts[@]}"; do
        read -r name tier total options <<< "${all_parts[nth]}"
        [[ -z "$parts" || ",$parts," == *",$name,"* ]] || continue
        mapfile -t chosen < <(files_of "$tier" "$options")
        [ "${#chosen[@]}" != 0 ] || continue
        seeds="$(awk -v total="$total" -v scale="$scale" -v count="${#chosen[@]}" \
            'BEGIN { each = total * scale / count; printf "%d", each + (each > int(each)) }')"
        runs+=("$name")
        lines+=("$options --seeds $seeds --first $((first + nth * part_stride)) ${chosen[*]}")
    done
    [ "${#runs[@]}" != 0 ] || die "no scenario belongs to the chosen parts"
}

# Shrinks the first failure of each scenario in a report, and notes the commands that replay it.
shrink_failures() { # report
    local scenario seed options name variable
    while read -r _ scenario seed options; do
        variable="$(grep -q '^planted *=' "$scenario" && echo 'FLURM_UNPLANTED=1 ')"
        name="$folder/failures/$(basename "$scenario" .toml)-$seed"
        mkdir -p "$folder/failures"
        echo "${variable}ci/replay $scenario $seed $options" > "$name.txt"
        # shellcheck disable=SC2086 # $options is a list of words.
        "$simulator" shrink "$scenario" --seed "$seed" $options --jobs "$jobs" \
            --for "${FLURM_SOAK_SHRINK:-50s}" --out "$name.toml" > "$name.log" 2>&1 < /dev/null
        [ ! -e "$name.toml" ] || echo "ci/replay ${name@Q}.toml $options" >> "$name.txt"
    done < <("$simulator" merge "$1" | sed 's/FLURM_UNPLANTED=1//' | awk '$1 == "ci/replay" && !seen[$2]++')
}

# Runs the parts that have no report yet. A report gets its name only once its part is complete.
run_shard() {
    local nth stem arguments status worst=0
    for nth in "${!runs[@]}"; do
        stem="$folder/${runs[nth]}-$shard"
        if [ -e "$stem.json" ]; then
            echo "${runs[nth]}, shard $shard/$shards: already complete"
        else
            echo "$(date +%T) ${runs[nth]}, shard $shard/$shards: output in $stem.log"
            read -ra arguments <<< "${lines[nth]}"
            rm -f "$stem.draft"
            "$simulator" "${arguments[@]}" --shard "$shard/$shards" --jobs "$jobs" --keep-going \
                --state "$stem.state" --json "$stem.draft" >> "$stem.log" 2>&1
            status=$?
            if [ "$status" = 2 ] || [ "$status" -gt 17 ] || [ ! -s "$stem.draft" ]; then
                echo "${runs[nth]}: exit status $status, and no report"
                tail -n 20 "$stem.log"
                worst=1
                continue
            fi
            shrink_failures "$stem.draft"
            mv "$stem.draft" "$stem.json"
        fi
        # Only the merge of all shards can tell that a mark was not reached.
        ! grep -qE '"outcome": "(failed|missed)"' "$stem.json" || worst=1
    done
    echo "$worst" > "$folder/shard-$shard.exit"
    return "$worst"
}

# Merges the reports of some shards. Sets $incomplete if one is absent or its shard failed.
merge_shards() { # first shard, last shard, options of `flurm-sim merge`...
    local index name reports=()
    incomplete=0
    for index in $(seq "$1" "$2"); do
        if [ ! -e "$folder/shard-$index.exit" ]; then
            echo "shard $index/$shards did not finish" && incomplete=1
        elif [ "$(< "$folder/shard-$index.exit")" != 0 ]; then
            echo "shard $index/$shards failed" && incomplete=1
        fi
        for name in "${runs[@]}"; do
            if [ -e "$folder/$name-$index.json" ]; then
                reports+=("$folder/$name-$index.json")
            else
                echo "shard $index/$shards left no report of $name" && incomplete=1
            fi
        done
    done
    [ "${#reports[@]}" != 0 ] && "$simulator" merge "${reports[@]}" "${@:3}"
}

merge_all() {
    local status
    rm -f "$folder/report.json" "$folder/report.xml"
    merge_shards 1 "$shards" --json "$folder/report.json" --junit "$folder/report.xml" \
        > "$folder/summary.txt" 2>&1
    status=$?
    [ ! -d "$folder/failures" ] || echo "shrunk failures and replay commands: $folder/failures"
    cat "$folder/summary.txt"
    return $((status ? status : incomplete))
}

# Waits until no task of the array is queued. A failed query, as during a failover, is repeated.
await_array() { # job ID, options of squeue...
    local queued failures=0
    unset "${!SQUEUE_@}"
    while true; do
        if queued="$(squeue --all --noheader --format=%i --jobs="$1" "${@:2}" 2>&1)"; then
            [ -n "$queued" ] || return 0
            failures=0
        elif [[ "$queued" == *"Invalid job id"* ]]; then
            return 0
        elif ((++failures >= 60)); then
            die "could not query job $1: $queued; once it has ended, use --merge $shards"
        fi
        sleep "${FLURM_SOAK_POLL:-10}"
    done
}

submit_array() {
    local id cluster task
    # The tasks use a copy, which a later build cannot replace under them.
    cmp --silent "$simulator" "$folder/flurm-sim" || cp "$simulator" "$folder/flurm-sim" || exit 2
    simulator="$folder/flurm-sim"
    task=("$PWD/ci/soak" --sweep --dir "$folder" --simulator "$simulator" --first "$first"
        --scale "$scale" ${parts:+--parts "$parts"} ${jobs:+--jobs "$jobs"} "${scenarios[@]}")
    cat > "$folder/task.sh" << TASK
#!/usr/bin/env bash
export FLURM_SOAK_JOBS="\${SLURM_CPUS_ON_NODE:-1}"
exec ${task[*]@Q} --shard "\$SLURM_ARRAY_TASK_ID/$shards"
TASK
    rm -f "$folder"/shard-*.exit
    id="$(sbatch --parsable --job-name=flurm-soak --array="1-$shards" --requeue --chdir="$folder" \
        --output=task-%a.out --open-mode=append "${sbatch_options[@]}" "$folder/task.sh")" || exit 1
    IFS=';' read -r id cluster <<< "$id"
    echo "submitted job array $id of $shards tasks; their output is in $folder"
    trap 'scancel ${cluster:+--clusters="$cluster"} "$id"; exit 1' INT TERM
    await_array "$id" ${cluster:+--clusters="$cluster"}
    trap - INT TERM
}

check_options
found="$(find "${scenarios[@]}" -name '*.toml' | LC_ALL=C sort -u)" || exit 2
[ -n "$found" ] || die "no scenario in ${scenarios[*]}"
[[ "$found" != *[[:blank:]]* ]] || die "the path of a scenario must not contain spaces"
mapfile -t files <<< "$found"
find_simulator
check_plan
list_parts
echo "first seed $first, scale $scale, parts: ${runs[*]}"
case "$mode" in
    sbatch) submit_array && merge_all ;;
    merge) merge_all ;;
    sweep)
        : "${shard:=1}" "${jobs:=$(nproc)}"
        rm -f "$folder/shard-$shard.exit"
        run_shard
        result=$?
        if [ "$shards" = 1 ]; then
            merge_all
        else
            merge_shards "$shard" "$shard" | grep -vE '^missing: |never reached'
            exit "$result"
        fi
        ;;
esac
