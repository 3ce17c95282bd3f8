/* A SPANK plugin that records its callbacks in the file that its first argument names.
 *
 *   --probe=WORD          is recorded and exported
 *   --probe=fail:NAME     makes the callback NAME of a node fail
 *   --probe=crash:NAME    makes it crash
 *   --probe=wrap          runs the task under `env WRAPPED=yes`
 *
 * VERSION is the SLURM_VERSION_NUMBER of the Slurm programs that will load it. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <slurm/spank.h>

const char plugin_name[] = "probe", plugin_type[] = "spank";
const unsigned int plugin_version = VERSION, spank_plugin_version = 1;

/* Since 23.11. */
spank_err_t spank_prepend_task_argv(spank_t, int, const char *[]) __attribute__((weak));

static char given[256];
static pid_t loader;
/* Shared with the tasks: for how many of them task_post_fork has run. */
static int *forked;

static int take(int value, const char *argument, int remote)
{
    snprintf(given, sizeof(given), "%s", argument);
    return 0;
}

static struct spank_option option = { "probe", "word", "Record a word.", 1, 0, take };

/* Prints a number, or the error of asking for it. */
static void number(FILE *out, spank_t spank, const char *name, spank_item_t item)
{
    uint64_t value = 0;
    spank_err_t error = spank_get_item(spank, item, &value);
    fprintf(out, error ? " %s=E%lu" : " %s=%lu", name, error ? (uint64_t)error : value);
}

static void items(FILE *out, spank_t spank)
{
    static const spank_item_t numbers[] = {
        S_JOB_UID, S_JOB_GID, S_JOB_NNODES, S_JOB_NODEID, S_JOB_LOCAL_TASK_COUNT, S_JOB_TOTAL_TASK_COUNT,
        S_JOB_NCPUS, S_STEP_CPUS_PER_TASK, S_JOB_ALLOC_MEM, S_STEP_ALLOC_MEM, S_SLURM_RESTART_COUNT,
        S_JOB_ARRAY_ID, S_JOB_ARRAY_TASK_ID,
    };
    char *job = "", *step = "", *major = "", **argv, small[3];
    int argc = 0, count = 0;
    gid_t *groups;
    for (size_t at = 0; at < sizeof(numbers) / sizeof(*numbers); at++) {
        char name[16];
        snprintf(name, sizeof(name), "item%d", numbers[at]);
        number(out, spank, name, numbers[at]);
    }
    spank_get_item(spank, S_JOB_ALLOC_CORES, &job);
    spank_get_item(spank, S_STEP_ALLOC_CORES, &step);
    spank_get_item(spank, S_SLURM_VERSION_MAJOR, &major);
    spank_get_item(spank, S_JOB_ARGV, &argc, &argv);
    spank_get_item(spank, S_JOB_SUPPLEMENTARY_GIDS, &groups, &count);
    fprintf(out, " cores=%s/%s major=%s argc=%d groups=%d", job, step, major, argc, count);
    fprintf(out, " getenv=%d,%d", spank_getenv(spank, "SLURM_JOB_NAME", small, sizeof(small)),
            spank_getenv(spank, "_SLURM_SPANK_OPTION_probe_probe", small, sizeof(small)));
    fprintf(out, " control=%d", spank_job_control_setenv(spank, "A", "b", 1));
}

static int record(const char *name, spank_t spank, char **arguments)
{
    spank_context_t context = spank_context();
    if (context == S_CTX_LOCAL || context == S_CTX_ALLOCATOR)
        return 0;
    char *line, *argument = NULL, dir[4096];
    size_t length;
    pid_t pid = 0;
    uint32_t local = 0;
    FILE *out = open_memstream(&line, &length);
    fprintf(out, "context=%d", context);
    number(out, spank, "job", S_JOB_ID);
    number(out, spank, "step", S_JOB_STEPID);
    number(out, spank, "task", S_TASK_GLOBAL_ID);
    fprintf(out, " | %s uid=%d/%d gid=%d", name, getuid(), geteuid(), getegid());
    fprintf(out, " process=%s", !loader ? "fresh" : loader == getpid() ? "loader" : "child");
    int found = spank_option_getopt(spank, &option, &argument);
    fprintf(out, " given=%s getopt=%d:%s", given, found, found ? "" : argument);
    number(out, spank, "status", S_TASK_EXIT_STATUS);
    spank_get_item(spank, S_TASK_PID, &pid);
    fprintf(out, " by_pid=%d", spank_get_item(spank, S_JOB_PID_TO_LOCAL_ID, pid, &local));
    fprintf(out, ":%u", local);
    if (geteuid() != 0)
        fprintf(out, " in=%s", strrchr(getcwd(dir, sizeof(dir)), '/'));
    if (!strcmp(name, "task_init"))
        fprintf(out, " forked=%d", *forked);
    if (!strcmp(name, "user_init"))
        items(out, spank);
    if (context == S_CTX_JOB_SCRIPT)
        fprintf(out, " control=%s", getenv("SPANK_PROBE") ?: "");
    fputc('\n', out);
    fclose(out);
    int file = open(arguments[0], O_WRONLY | O_APPEND);
    if (write(file, line, length) < 0 || close(file))
        return -1;
    const char *word = found ? given : argument;
    if (!strncmp(word, "crash:", 6) && !strcmp(word + 6, name))
        raise(SIGSEGV), raise(SIGSEGV);
    if (strncmp(word, "fail:", 5) || strcmp(word + 5, name))
        return 0;
    slurm_error("probe: %s refuses %d times", name, 2);
    return -1;
}

#define CALLBACK(name) int slurm_spank_##name(spank_t spank, int count, char **arguments)
#define RECORDED(name) CALLBACK(name) { return record(#name, spank, arguments); }

RECORDED(task_init_privileged)
RECORDED(task_exit)
RECORDED(exit)
RECORDED(job_prolog)
RECORDED(job_epilog)
RECORDED(slurmd_exit)

CALLBACK(init)
{
    loader = getpid();
    forked = mmap(NULL, sizeof(*forked), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    return (int) spank_option_register(spank, &option) ?: record("init", spank, arguments);
}

CALLBACK(init_post_opt)
{
    if (!spank_remote(spank) && *given)
        spank_job_control_setenv(spank, "PROBE", given, 1);
    return record("init_post_opt", spank, arguments);
}

CALLBACK(user_init)
{
    spank_setenv(spank, "PROBE_STEP", given, 1);
    spank_unsetenv(spank, "PROBE_GONE");
    return record("user_init", spank, arguments);
}

CALLBACK(task_post_fork)
{
    ++*forked;
    return record("task_post_fork", spank, arguments);
}

CALLBACK(task_init)
{
    const char *wrapper[] = { "env", "WRAPPED=yes" };
    spank_setenv(spank, "PROBE_TASK", given, 1);
    if (!strcmp(given, "wrap"))
        spank_prepend_task_argv(spank, 2, wrapper);
    return record("task_init", spank, arguments);
}
