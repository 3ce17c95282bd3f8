/* Runs the Slurm program of its own name from the side root ROOT, with that root's dynamic loader
 * and libraries. It needs no privileges and leaves the environment alone, so jobs can call it too. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

int main(int argc, char **argv)
{
    const char *name = basename((const char *)getauxval(AT_EXECFN));
    char *loader, *program;
    /* The link to the loader has the program's name, which ps and pkill then see. */
    if (asprintf(&loader, "%s/host/loader/%s", ROOT, name) < 0
        || asprintf(&program, "%s/host/program/%s", ROOT, name) < 0)
        return 127;
    char *prefix[] = {
        argv[0], "--argv0", argv[0],
        "--library-path", ROOT LIBRARIES "/slurm-wlm:" ROOT LIBRARIES,
        "--preload", ROOT "/host/plugin_dir.so",
        program,
    };
    size_t count = sizeof prefix / sizeof *prefix;
    char **arguments = calloc(count + argc, sizeof *arguments);
    if (arguments) {
        memcpy(arguments, prefix, sizeof prefix);
        memcpy(arguments + count, argv + 1, argc * sizeof *argv);
        execv(loader, arguments);
    }
    perror(loader);
    return 127;
}
