/* Every script, task and hook of a lifecycle sequence. It reports to the sandbox and obeys it.
 *
 * A message is a packet of NUL-terminated strings. The first report has the path, user, host and
 * directory, the number of arguments, the arguments and the environment. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#define WORDS_MAX 64
#define FAILURE 99

static int sandbox;
static sigset_t inherited;
static char packet[65536];

static void report(const char *event, int first, int second)
{
    char text[64];
    send(sandbox, text, sprintf(text, "%s%c%d%c%d", event, 0, first, 0, second) + 1, MSG_NOSIGNAL);
}

static void introduce(int argc, char **argv)
{
    char host[64] = "", directory[256] = "";
    FILE *text = fmemopen(packet, sizeof packet, "w");
    if (!text || gethostname(host, sizeof host) || !getcwd(directory, sizeof directory))
        exit(FAILURE);
    fprintf(text, "%s%c%d%c", (char *)getauxval(AT_EXECFN), 0, getuid(), 0);
    fprintf(text, "%s%c%s%c%d%c", host, 0, directory, 0, argc - 1, 0);
    for (int index = 1; index < argc; index++)
        fprintf(text, "%s%c", argv[index], 0);
    for (char **variable = environ; *variable; variable++)
        fprintf(text, "%s%c", *variable, 0);
    fflush(text);
    send(sandbox, packet, ftell(text), MSG_NOSIGNAL);
}

static void start(const char *output, char **command)
{
    int pid = fork();
    if (pid) {
        report("started", pid, 0);
        return;
    }
    int fd = open(output, O_WRONLY | O_APPEND | O_CLOEXEC);
    dup2(fd, STDOUT_FILENO);
    dup2(fd, STDERR_FILENO);
    sigprocmask(SIG_SETMASK, &inherited, NULL);
    execvp(command[0], command);
    _exit(FAILURE);
}

static void die(int number)
{
    sigset_t fatal;
    sigemptyset(&fatal);
    sigaddset(&fatal, number);
    report("dying", number, 0);
    signal(number, SIG_DFL);
    sigprocmask(SIG_UNBLOCK, &fatal, NULL);
    raise(number);
}

/* A program without a handler dies of the first fatal signal, even if SIGKILL follows at once. */
static void receive(int number, int has_handler)
{
    if (number == SIGCHLD)
        return;
    report("signal", number, 0);
    if (!has_handler && number != SIGCONT && number != SIGTSTP && number != SIGURG && number != SIGWINCH)
        die(number);
}

/* The orders are `exit STATUS`, `die SIGNAL` and `start OUTPUT COMMAND...`. */
static void obey(void)
{
    char *words[WORDS_MAX + 1] = {0};
    ssize_t length = recv(sandbox, packet, sizeof packet, 0);
    for (int count = 0, at = 0; at < length && count < WORDS_MAX; at += strlen(packet + at) + 1)
        words[count++] = packet + at;
    if (!words[1])
        exit(FAILURE);
    if (!strcmp(words[0], "start")) {
        start(words[1], words + 2);
        return;
    }
    if (!strcmp(words[0], "die"))
        die(atoi(words[1]));
    exit(atoi(words[1]));
}

int main(int argc, char **argv)
{
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, &inherited);
    struct sockaddr_un address = {AF_UNIX, "/run/differential/actor.socket"};
    sandbox = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (connect(sandbox, (struct sockaddr *)&address, sizeof address))
        return FAILURE;
    introduce(argc, argv);
    int has_handler = !strcmp(argv[argc - 1], "stubborn") || !strcmp(argv[argc - 1], "checkpoint");
    struct pollfd fds[] = {{signalfd(-1, &all, SFD_CLOEXEC), POLLIN, 0}, {sandbox, POLLIN, 0}};
    while (poll(fds, 2, -1) > 0) {
        struct signalfd_siginfo received;
        if (!fds[0].revents)
            obey();
        else if (read(fds[0].fd, &received, sizeof received) != sizeof received)
            break;
        else
            receive(received.ssi_signo, has_handler);
        for (int pid, status; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
            report("ended", pid, status);
    }
    return FAILURE;
}
