/* The program of every job and task: probe LABEL COMPONENT.
 *
 * Sends its arguments, process ID and environment to the sandbox as NUL-terminated strings, then
 * runs until the sandbox closes the connection. */
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

int main(int argc, char **argv, char **environment)
{
    struct sockaddr_un address = {AF_UNIX, "/run/differential/probe.socket"};
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    if (argc != 3 || connect(fd, (struct sockaddr *)&address, sizeof address) != 0)
        return 2;
    FILE *report = fdopen(fd, "w");
    if (!report)
        return 2;
    fprintf(report, "%s%c%s%c%d%c", argv[1], 0, argv[2], 0, getpid(), 0);
    for (; *environment; environment++)
        fprintf(report, "%s%c", *environment, 0);
    if (fflush(report) != 0 || shutdown(fd, SHUT_WR) != 0)
        return 2;
    char byte;
    return read(fd, &byte, 1) == 0 ? 0 : 2;
}
