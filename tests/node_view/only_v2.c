// Hides the v1 hierarchies in /proc/PID/cgroup: Slurm refuses cgroup/v2 on a hybrid host, mounted or not.
#define _GNU_SOURCE
#include <fcntl.h>
#include <fnmatch.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

// Replaces open(2). Under another name in C, the mode can be an ordinary parameter.
int only_v2(const char *path, int flags, mode_t mode) __asm__("open");

int only_v2(const char *path, int flags, mode_t mode) {
    int file = openat(AT_FDCWD, path, flags, mode);
    if (file < 0 || fnmatch("/proc/*/cgroup", path, FNM_PATHNAME) != 0) return file;
    char text[4096] = "\n";
    const char *line = read(file, text + 1, sizeof text - 2) < 0 ? NULL : strstr(text, "\n0::");
    close(file);
    file = memfd_create("cgroup", MFD_CLOEXEC);
    return line && pwrite(file, line + 1, strlen(line + 1), 0) > 0 ? file : -1;
}
