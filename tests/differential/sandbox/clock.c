/* Preloaded into the daemons and clients of a sequence: a wall clock that only the sandbox moves.
 *
 * In slurmctld, timed waits never expire. The sandbox ends them by writing a letter to a FIFO, and
 * so runs the periodic threads one at a time. In flurmctld, the monotonic clock stands still too,
 * and the FIFO announces that it has moved.
 *
 * If the sandbox sets `nodes_ms`, the pauses of Slurm's programs and the timers of FLURM's node
 * daemons follow that clock. slurmd's uptime then counts from DIFFERENTIAL_BOOT. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define WAKE_FIFO "/run/differential/wake"
#define NEXT(name) ((__typeof__(name) *)dlsym(RTLD_NEXT, #name))
/* The default bf_interval. */
#define BACKFILL_SECONDS 30
/* The longest interval of the checks of time limits, reservations and dependencies. */
#define CHECK_SECONDS 60
/* Other threads that wait at most this long are periodic. Longer waits are timeouts. */
#define PERIOD_SECONDS_MAX 2
/* With SlurmdTimeout=0: the interval of pings, and the delay of the first one after a start. */
#define PING_SECONDS 100
#define CHECKIN_SECONDS 3
#define SKIPS_PER_TICK_MAX 1000

enum role { TIMEOUT, BACKFILL = 'b', DECAY = 'd', PERIODIC = 'p', SCHEDULER = 's' };

struct waiter {
    enum role role;
    pthread_cond_t *condition;
    struct waiter *next;
};

/* `next_ms` is the earliest end of a pause. `ticks` is a futex that changes with `nodes_ms`. */
static struct { _Atomic int64_t wall, monotonic_ms, nodes_ms, next_ms, ticks; } *shared;
/* The monotonic clock of one of FLURM's daemons, if it is simulated. */
static _Atomic int64_t *flurm_ms;
static int64_t boot;
static int (*real_clock)(clockid_t, struct timespec *);
static int in_slurmctld, has_simulated_pauses;
static pthread_mutex_t waiters_lock = PTHREAD_MUTEX_INITIALIZER;
static struct waiter *waiters;
static _Atomic int scheduler_passes, skipped_ms;
static __thread double next_interval_min;
static __thread void *checks_frame;

/* Constructors of other libraries may read the clock before this one has run. */
__attribute__((constructor)) static void attach(void)
{
    if (shared)
        return;
    int fd = open("/run/differential/clock", O_RDWR | O_CLOEXEC);
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (shared == MAP_FAILED)
        abort();
    close(fd);
    real_clock = NEXT(clock_gettime);
    const char *program = program_invocation_short_name, *booted = getenv("DIFFERENTIAL_BOOT");
    in_slurmctld = !strcmp(program, "slurmctld");
    if (!strcmp(program, "flurmctld"))
        flurm_ms = &shared->monotonic_ms;
    else if (shared->nodes_ms && !strncmp(program, "flurm", strlen("flurm")))
        flurm_ms = &shared->nodes_ms;
    else
        has_simulated_pauses = shared->nodes_ms && strcmp(program, "slurmdbd");
    boot = booted ? atoll(booted) : 0;
}

static enum role thread_role(void)
{
    char name[16];
    prctl(PR_GET_NAME, name);
    if (!strcmp(name, "bckfl"))
        return BACKFILL;
    if (!strcmp(name, "decay"))
        return DECAY;
    return strcmp(name, "sched_agent") ? PERIODIC : SCHEDULER;
}

/* slurmctld 22.05 reports new job records from a thread with a period of five seconds. */
static int reports_jobs(void)
{
    char name[16];
    prctl(PR_GET_NAME, name);
    return !strcmp(name, "dbinx");
}

time_t time(time_t *out)
{
    attach();
    return out ? (*out = shared->wall) : shared->wall;
}

int clock_gettime(clockid_t clock, struct timespec *out)
{
    attach();
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) {
        *out = (struct timespec){.tv_sec = shared->wall};
        return 0;
    }
    if (!flurm_ms || (clock != CLOCK_MONOTONIC && clock != CLOCK_BOOTTIME))
        return real_clock(clock, out);
    int64_t now = *flurm_ms + skipped_ms;
    *out = (struct timespec){now / 1000, now % 1000 * 1000000};
    return 0;
}

int sysinfo(struct sysinfo *out)
{
    int result = syscall(SYS_sysinfo, out);
    if (boot)
        out->uptime = shared->wall - boot;
    return result;
}

/* To tokio, an event with the token 0 is a plain wake-up. */
int epoll_create1(int flags)
{
    int fd = NEXT(epoll_create1)(flags);
    struct epoll_event event = {.events = EPOLLIN | EPOLLET};
    if (flurm_ms && epoll_ctl(fd, EPOLL_CTL_ADD, open(WAKE_FIFO, O_RDWR | O_CLOEXEC), &event))
        abort();
    return fd;
}

/* A timer for the wall clock's next microsecond would otherwise fire without end. */
static int may_skip(void)
{
    static _Atomic int64_t tick, skips;
    if (tick != *flurm_ms) {
        tick = *flurm_ms;
        skips = 0;
    }
    return ++skips <= SKIPS_PER_TICK_MAX;
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout)
{
    /* tokio rounds every deadline up to the next millisecond, and each commit has one. */
    if (flurm_ms && timeout == 1 && may_skip()) {
        skipped_ms++;
        timeout = 0;
    }
    return epoll_pwait(fd, events, count, flurm_ms && timeout ? -1 : timeout, NULL);
}

/* The main scheduler measures sched_min_interval with this, so it runs once per wake-up. */
int gettimeofday(struct timeval *out, void *zone)
{
    *out = (struct timeval){.tv_sec = time(NULL)};
    if (in_slurmctld && thread_role() == SCHEDULER)
        out->tv_sec = scheduler_passes;
    return 0;
}

/* After a wake-up, the backfill and decay threads first check that time has passed. The main
 * thread does so for each of its periodic checks, all from one stack frame. */
double difftime(time_t end, time_t start)
{
    double interval = end - start, least = next_interval_min;
    next_interval_min = 0;
    if (least == CHECK_SECONDS && !checks_frame)
        checks_frame = __builtin_frame_address(0);
    if (checks_frame == __builtin_frame_address(0))
        least = CHECK_SECONDS;
    /* A restarted slurmctld would otherwise wait a minute for its nodes. */
    if (in_slurmctld && interval == PING_SECONDS - CHECKIN_SECONDS)
        return PING_SECONDS;
    return least > 0 && interval < least ? least : interval;
}

static void *wake_on_request(void *unused)
{
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, NULL);
    int fd = open(WAKE_FIFO, O_RDWR | O_CLOEXEC);
    for (unsigned char role; read(fd, &role, 1) == 1;) {
        pthread_mutex_lock(&waiters_lock);
        for (struct waiter *waiter = waiters; waiter; waiter = waiter->next)
            if (waiter->role == role) {
                /* An unused pass would later race with the thread that requests it. */
                scheduler_passes += role == SCHEDULER;
                pthread_cond_broadcast(waiter->condition);
            }
        pthread_mutex_unlock(&waiters_lock);
    }
    abort();
}

static void start_waker(void)
{
    pthread_t thread;
    if (pthread_create(&thread, NULL, wake_on_request, NULL))
        abort();
}

static struct timespec real_deadline(struct timespec deadline)
{
    struct timespec now;
    time_t remaining = deadline.tv_sec - time(NULL);
    real_clock(CLOCK_REALTIME, &now);
    long nanoseconds = now.tv_nsec + deadline.tv_nsec;
    return (struct timespec){now.tv_sec + remaining + nanoseconds / 1000000000, nanoseconds % 1000000000};
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    /* sacctmgr would print a warning about a slow reply. */
    if (!strcmp(program_invocation_short_name, "sacctmgr"))
        return pthread_cond_wait(condition, mutex);
    if (!in_slurmctld) {
        struct timespec real = real_deadline(*deadline);
        return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &real);
    }
    struct waiter self = {thread_role(), condition, NULL}, **link = &waiters;
    if (self.role == PERIODIC && deadline->tv_sec > time(NULL) + PERIOD_SECONDS_MAX && !reports_jobs())
        self.role = TIMEOUT;
    /* slurmscriptd has the same program name, but none of these threads. */
    if (self.role == BACKFILL || self.role == DECAY || (self.role == PERIODIC && gettid() == getpid()))
        pthread_once(&once, start_waker);
    pthread_mutex_lock(&waiters_lock);
    self.next = waiters;
    waiters = &self;
    pthread_mutex_unlock(&waiters_lock);
    int result = pthread_cond_wait(condition, mutex);
    pthread_mutex_lock(&waiters_lock);
    while (*link != &self)
        link = &(*link)->next;
    *link = self.next;
    pthread_mutex_unlock(&waiters_lock);
    next_interval_min = self.role == BACKFILL ? BACKFILL_SECONDS : self.role == DECAY ? 1e-300 : 0;
    if (self.role == PERIODIC && gettid() == getpid() && scheduler_passes)
        next_interval_min = CHECK_SECONDS;
    return result;
}

int timer_settime(timer_t timer, int flags, const struct itimerspec *value, struct itimerspec *old)
{
    struct itimerspec real = *value;
    if ((flags & TIMER_ABSTIME) && value->it_value.tv_sec) {
        real.it_value = real_deadline(value->it_value);
        real.it_value.tv_sec++; /* Slurm rearms its timer until the clock is past the deadline. */
    }
    return NEXT(timer_settime)(timer, flags, &real, old);
}

static int wait_for_period(void)
{
    pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    pthread_cond_t condition = PTHREAD_COND_INITIALIZER;
    pthread_mutex_lock(&mutex);
    pthread_cond_timedwait(&condition, &mutex, &(struct timespec){.tv_sec = time(NULL) + 1});
    return pthread_mutex_unlock(&mutex);
}

static int pause_on_clock(int64_t milliseconds)
{
    int64_t end = shared->nodes_ms + milliseconds;
    for (int ticks; ticks = shared->ticks, shared->nodes_ms < end;) {
        int64_t next = shared->next_ms;
        while (end < next && !atomic_compare_exchange_weak(&shared->next_ms, &next, end))
            continue;
        if (syscall(SYS_futex, &shared->ticks, FUTEX_WAIT, ticks, NULL) && errno == EINTR)
            return -1;
    }
    return 0;
}

int poll(struct pollfd *fds, nfds_t count, int timeout)
{
    if (has_simulated_pauses && !count && timeout > 0)
        return pause_on_clock(timeout);
    struct timespec limit = {timeout / 1000, timeout % 1000 * 1000000L};
    return ppoll(fds, count, timeout < 0 ? NULL : &limit, NULL);
}

/* A thread that pauses has work left, which idle.c sees by its name. slurmdbd pauses when idle,
 * and so do two threads of slurmctld 22.05. */
int usleep(useconds_t microseconds)
{
    static int tenths;
    char name[16];
    prctl(PR_GET_NAME, name);
    if (!strcmp(name, "slurmctld") && gettid() == getpid() && microseconds == 100000)
        return tenths++ % 10 ? 0 : wait_for_period();
    if (!strcmp(name, "fed_test_dep"))
        return wait_for_period();
    if (has_simulated_pauses)
        return pause_on_clock((microseconds + 999) / 1000);
    if (strcmp(program_invocation_short_name, "slurmdbd"))
        prctl(PR_SET_NAME, "pausing");
    int result = nanosleep(&(struct timespec){microseconds / 1000000, microseconds % 1000000 * 1000}, NULL);
    prctl(PR_SET_NAME, name);
    return result;
}

unsigned sleep(unsigned seconds)
{
    /* scancel pauses between its attempts to signal a pending job, which cannot start meanwhile. */
    if (!strcmp(program_invocation_short_name, "scancel"))
        return 0;
    if (has_simulated_pauses)
        return pause_on_clock(seconds * INT64_C(1000)) ? 1 : 0;
    while (seconds && !usleep(1000000))
        seconds--;
    return seconds;
}
