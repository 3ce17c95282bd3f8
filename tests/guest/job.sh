#!/bin/bash
# A job that reports its limits. With `serve`, it answers each line on the FIFO `ask` with a report in
# the file of that name, until the line is `end`.

can() { if "$@" > /dev/null 2>&1; then echo yes; else echo no; fi; }
allocate() { dd if=/dev/zero of=/dev/null "bs=$1" count=1; }

report() {
    # An affinity mask alone would not survive this.
    taskset -pc 0-1 $$ > /dev/null
    echo "user=$(id -un) cpus=$(nproc) gpu0=$(can head -c0 /dev/gpu0) gpu1=$(can head -c0 /dev/gpu1)" \
        "10M=$(can allocate 10M) 200M=$(can allocate 200M)"
}

[ "${1:-}" = serve ] || { report; exit; }
# Only a cgroup can still attribute this process to the job.
env -i setsid --fork sleep 7777
echo $$ > pid
while read -r name <> ask && [ "$name" != end ]; do
    report > "$name.new" && mv "$name.new" "$name"
done
