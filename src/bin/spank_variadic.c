/* The variadic functions of Slurm's spank.h, which stable Rust cannot define. Each unpacks its
 * arguments and calls flurm-rt-tokio. Only flurmstepd links this file. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

void flurm_spank_log(int level, const char *text);
int flurm_spank_get_item(void *handle, int item, uint32_t key, void *first, void *second);

enum level { ERROR, USER, INFO, DEBUG, TRACE };

/* The members of enum spank_item that do not take exactly one pointer. */
enum item { ARGV = 9, FIRST_TRANSLATION = 15, LAST_TRANSLATION = 18, SUPPLEMENTARY_GIDS = 19, LAST = 31 };

/* Keeps errno, which callers report with %m and examine afterwards. */
static void write_log(enum level level, const char *format, va_list arguments)
{
    int before = errno;
    char *text;
    if (vasprintf(&text, format, arguments) >= 0) {
        flurm_spank_log(level, text);
        free(text);
    }
    errno = before;
}

#define LOGGER(name, level, then)            \
    void name(const char *format, ...)       \
    {                                        \
        va_list arguments;                   \
        va_start(arguments, format);         \
        write_log(level, format, arguments); \
        va_end(arguments);                   \
        then;                                \
    }

LOGGER(slurm_fatal, ERROR, _exit(1))
LOGGER(slurm_error, ERROR, return)
LOGGER(slurm_spank_log, USER, return)
LOGGER(slurm_info, INFO, return)
LOGGER(slurm_verbose, DEBUG, return)
LOGGER(slurm_debug, DEBUG, return)
LOGGER(slurm_debug2, TRACE, return)
LOGGER(slurm_debug3, TRACE, return)

int spank_get_item(void *handle, int item, ...)
{
    uint32_t key = 0;
    void *first = NULL, *second = NULL;
    va_list arguments;
    va_start(arguments, item);
    if (item >= FIRST_TRANSLATION && item <= LAST_TRANSLATION)
        key = va_arg(arguments, uint32_t);
    if (item >= 0 && item <= LAST)
        first = va_arg(arguments, void *);
    if (item == ARGV || item == SUPPLEMENTARY_GIDS)
        second = va_arg(arguments, void *);
    va_end(arguments);
    return flurm_spank_get_item(handle, item, key, first, second);
}
