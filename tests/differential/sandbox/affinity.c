/* Preloaded into step daemons: CPU affinity on a machine with DIFFERENTIAL_CPUS CPUs, at most 64.
 *
 * A process's mask is kept in a file named after its ID, where the sandbox reads it. */
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static uint64_t online = UINT64_MAX;

__attribute__((constructor)) static void read_cpu_count(void)
{
    const char *text = getenv("DIFFERENTIAL_CPUS");
    if (text && atoi(text) < 64)
        online = (UINT64_C(1) << atoi(text)) - 1;
}

static int open_mask(pid_t pid, int flags)
{
    char path[64];
    snprintf(path, sizeof path, "/run/differential/masks/%d", pid ? pid : getpid());
    return open(path, flags | O_CLOEXEC, 0644);
}

int sched_setaffinity(pid_t pid, size_t size, const uint64_t *set)
{
    uint64_t mask = size < sizeof mask ? 0 : *set & online;
    if (!mask) {
        errno = EINVAL;
        return -1;
    }
    int fd = open_mask(pid, O_WRONLY | O_CREAT);
    if (fd < 0)
        return -1;
    ssize_t written = write(fd, &mask, sizeof mask);
    close(fd);
    return written == sizeof mask ? 0 : -1;
}

int sched_getaffinity(pid_t pid, size_t size, uint64_t *set)
{
    if (size < sizeof *set) {
        errno = EINVAL;
        return -1;
    }
    memset(set, 0, size);
    int saved = errno, fd = open_mask(pid, O_RDONLY);
    if (fd < 0 || read(fd, set, sizeof *set) != sizeof *set)
        *set = online;
    if (fd >= 0)
        close(fd);
    errno = saved;
    return 0;
}
