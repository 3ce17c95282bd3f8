/* Redirects Slurm's default PluginDir to the side root ROOT. slurm.conf cannot name that directory,
 * because the clients of all releases share the file. */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define PLUGIN_DIR LIBRARIES "/slurm-wlm"
#define NEXT(function) ((__typeof__(&function))dlsym(RTLD_NEXT, #function))

static const char *redirect(const char *path, char buffer[PATH_MAX])
{
    if (!path || strncmp(path, PLUGIN_DIR, strlen(PLUGIN_DIR)) != 0)
        return path;
    snprintf(buffer, PATH_MAX, "%s%s", ROOT, path);
    return buffer;
}

void *dlopen(const char *path, int flags)
{
    char buffer[PATH_MAX];
    return NEXT(dlopen)(redirect(path, buffer), flags);
}

DIR *opendir(const char *path)
{
    char buffer[PATH_MAX];
    return NEXT(opendir)(redirect(path, buffer));
}

int stat(const char *path, struct stat *status)
{
    char buffer[PATH_MAX];
    return NEXT(stat)(redirect(path, buffer), status);
}
