/* Loaded by the sandbox of a sequence: detects that no other process of its PID namespace has work.
 *
 * A thread that waits for a CPU counts as running, so the result does not depend on the load. */
#include <dirent.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define CACHED_MAX 256

/* Open stat files by thread ID. Opening one costs more than reading it. */
static struct { int id, fd; } cached[CACHED_MAX];
/* The thread that was last found busy, which is checked first. */
static int last_busy = 1;

static int is_busy(int id)
{
    char path[64], text[64] = "";
    int slot = id % CACHED_MAX;
    if (cached[slot].id != id) {
        if (cached[slot].id)
            close(cached[slot].fd);
        snprintf(path, sizeof path, "/proc/%d/task/%d/stat", id, id);
        cached[slot].id = id;
        cached[slot].fd = open(path, O_RDONLY | O_CLOEXEC);
    }
    ssize_t length = pread(cached[slot].fd, text, sizeof text - 1, 0);
    return length > 0 && (strstr(text, ") R ") || strstr(text, ") D ") || strstr(text, "(pausing)"));
}

static int next_id(DIR *directory)
{
    for (struct dirent *entry; (entry = readdir(directory));)
        if (atoi(entry->d_name) > 0)
            return atoi(entry->d_name);
    return 0;
}

static int has_busy_thread(int pid)
{
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/task", pid);
    DIR *threads = opendir(path);
    if (!threads)
        return 1;
    int busy = 0;
    for (int id; !busy && (id = next_id(threads));)
        if ((busy = is_busy(id)))
            last_busy = id;
    closedir(threads);
    return busy;
}

/* Returns a number that changes whenever another process runs, starts or ends. */
static uint64_t activity(DIR *processes, int self)
{
    uint64_t sum = 0;
    for (int pid; (pid = next_id(processes));) {
        clockid_t clock;
        struct timespec used;
        if (pid != self && !clock_getcpuclockid(pid, &clock) && !clock_gettime(clock, &used))
            sum += pid + used.tv_sec * UINT64_C(1000000000) + used.tv_nsec;
    }
    rewinddir(processes);
    return sum;
}

int is_idle(void)
{
    DIR *processes = is_busy(last_busy) ? NULL : opendir("/proc");
    if (!processes)
        return 0;
    int self = getpid(), busy = 0;
    uint64_t before = activity(processes, self);
    for (int pid; !busy && (pid = next_id(processes));)
        busy = pid != self && has_busy_thread(pid);
    rewinddir(processes);
    busy = busy || activity(processes, self) != before;
    closedir(processes);
    return !busy;
}
