/* Sends requests through libslurm, without the cost of starting a client for each.
 *
 *   load REQUEST CLIENTS CALLS ARGUMENT
 *
 *   ping                  ARGUMENT is ignored
 *   submit                a job with ARGUMENT bytes of random environment besides a few fixed variables
 *   workflow              a job with 6 KB of environment and 4 KB of script, of which three variables and
 *                         two lines are its own. Needs root: each client becomes one of eight users
 *   job, user             loads the job with the ID ARGUMENT, or the jobs of that UID
 *
 * CLIENTS processes share CALLS requests. With 0 CALLS, each sends one request every PAUSE_US until a
 * file named "stop" exists. Prints the number of calls, the number that failed, and in seconds the
 * elapsed time, the longest call and the CPU time of the clients.
 */
/* Newer headers then accept a job ID where they take a step ID. */
#define SLURM_BACKWARD_COMPAT
#include <slurm/slurm.h>
#include <pwd.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { PAUSE_US = 20000, VARIABLE_BYTES = 128, VARIABLES_MAX = 256, FIXED_VARIABLES = 4 };
enum { COMMON_VARIABLES = 80, OWN_VARIABLES = 3, COMMON_SCRIPT_BYTES = 4000 };

static const char *const users[] = { "daemon", "bin", "sys", "games", "man", "lp", "mail", "news" };

/* The script and environment of a client's workflow jobs, which begin with the common part. */
static struct {
	char script[COMMON_SCRIPT_BYTES + 3 * VARIABLE_BYTES];
	int common_bytes;
	char variables[COMMON_VARIABLES + OWN_VARIABLES][VARIABLE_BYTES];
} workflow;

/* The results of one client. */
struct tally {
	long calls, failed;
	double longest;
};

static uint64_t random_state;

static double now(void)
{
	struct timespec time;
	clock_gettime(CLOCK_MONOTONIC, &time);
	return (double) time.tv_sec + (double) time.tv_nsec / 1e9;
}

static unsigned draw(void)
{
	random_state = random_state * 6364136223846793005u + 1442695040888963407u;
	return (unsigned) (random_state >> 32);
}

/* Writes a variable whose value no other has. */
static void draw_variable(char *text, int number)
{
	for (int at = sprintf(text, "V%d=", number); at < VARIABLE_BYTES - 1; at++)
		text[at] = (char) ('0' + (draw() >> 26));
	text[VARIABLE_BYTES - 1] = '\0';
}

static int ping(uint32_t ignored)
{
	(void) ignored;
	return slurm_ping(0);
}

static int send_job(job_desc_msg_t *job)
{
	submit_response_msg_t *reply = NULL;
	job->std_out = "/dev/null";
	job->user_id = getuid();
	job->group_id = getgid();
	int status = slurm_submit_batch_job(job, &reply);
	if (status == SLURM_SUCCESS)
		slurm_free_submit_response_response_msg(reply);
	return status;
}

static int submit(uint32_t environment_bytes)
{
	static char drawn[VARIABLES_MAX][VARIABLE_BYTES];
	char *environment[FIXED_VARIABLES + VARIABLES_MAX + 1] = {
		"PATH=/usr/bin:/bin", "HOME=/tmp", "LANG=C", "SHELL=/bin/sh"
	};
	int variables = (int) (environment_bytes / VARIABLE_BYTES);
	if (variables > VARIABLES_MAX)
		abort();
	for (int number = 0; number < variables; number++) {
		draw_variable(drawn[number], number);
		environment[FIXED_VARIABLES + number] = drawn[number];
	}
	job_desc_msg_t job;
	slurm_init_job_desc_msg(&job);
	job.name = "bench";
	job.script = "#!/bin/sh\ntrue\n";
	job.work_dir = "/tmp";
	job.time_limit = 10;
	job.environment = environment;
	job.env_size = (uint32_t) (FIXED_VARIABLES + variables);
	return send_job(&job);
}

/* Becomes the client's user, and draws the text that all jobs of that user have. */
static int begin_workflow(long client)
{
	random_state = (uint64_t) client % (sizeof(users) / sizeof(*users));
	const struct passwd *user = getpwnam(users[random_state]);
	if (!user || setgid(user->pw_gid) || setuid(user->pw_uid))
		return -1;
	for (int nth = 0; nth < COMMON_VARIABLES; nth++)
		sprintf(workflow.variables[nth], "PACKAGE_%d_HOME=/apps/spack/linux-x86_64/%08x%08x/%u/install",
			nth, draw(), draw(), draw() % 400);
	int length = sprintf(workflow.script, "#!/bin/sh\n");
	while (length < COMMON_SCRIPT_BYTES)
		length += sprintf(workflow.script + length, "step_%x() { ./convert < part.%x || exit; }\n",
				  draw(), draw());
	workflow.common_bytes = length;
	return 0;
}

static int submit_workflow(uint32_t ignored)
{
	(void) ignored;
	char directory[64], name[32], *environment[COMMON_VARIABLES + OWN_VARIABLES + 1] = { NULL };
	sprintf(directory, "/scratch/flow/%02x/%08x%08x", draw() % 256, draw(), draw());
	sprintf(name, "process_chunk_%u", draw() % 1000000);
	sprintf(workflow.variables[COMMON_VARIABLES], "PWD=%s", directory);
	sprintf(workflow.variables[COMMON_VARIABLES + 1], "SLURM_SUBMIT_DIR=%s", directory);
	sprintf(workflow.variables[COMMON_VARIABLES + 2], "SLURM_JOB_NAME=%s", name);
	sprintf(workflow.script + workflow.common_bytes, "cd %s\necho %s\n", directory, name);
	for (int nth = 0; nth < COMMON_VARIABLES + OWN_VARIABLES; nth++)
		environment[nth] = workflow.variables[nth];
	job_desc_msg_t job;
	slurm_init_job_desc_msg(&job);
	job.name = name;
	job.script = workflow.script;
	job.work_dir = directory;
	job.time_limit = 10 * (1 + draw() % 24);
	job.pn_min_memory = 10 * (1 + draw() % 8);
	job.environment = environment;
	job.env_size = COMMON_VARIABLES + OWN_VARIABLES;
	return send_job(&job);
}

/* A listing without a job counts as a failure. */
static int check_listing(int status, job_info_msg_t *jobs)
{
	if (status != SLURM_SUCCESS)
		return status;
	uint32_t count = jobs->record_count;
	slurm_free_job_info_msg(jobs);
	return count ? SLURM_SUCCESS : SLURM_ERROR;
}

static int load_job(uint32_t id)
{
	job_info_msg_t *jobs = NULL;
	int status = slurm_load_job(&jobs, id, SHOW_ALL);
	return check_listing(status, jobs);
}

static int load_user(uint32_t uid)
{
	job_info_msg_t *jobs = NULL;
	int status = slurm_load_job_user(&jobs, uid, SHOW_ALL);
	return check_listing(status, jobs);
}

static const struct request {
	const char *name;
	int (*send)(uint32_t argument);
} requests[] = {
	{ "ping", ping }, { "submit", submit }, { "workflow", submit_workflow },
	{ "job", load_job }, { "user", load_user },
};

static void send_one(const struct request *request, uint32_t argument, struct tally *tally)
{
	double started = now();
	if (request->send(argument) != SLURM_SUCCESS && !tally->failed++)
		slurm_perror(request->name);
	double took = now() - started;
	if (took > tally->longest)
		tally->longest = took;
	tally->calls++;
}

static double cpu_of_children(void)
{
	struct rusage usage;
	getrusage(RUSAGE_CHILDREN, &usage);
	return (double) (usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
	       (double) (usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

int main(int argc, char **argv)
{
	const struct request *request = NULL;
	for (size_t nth = 0; argc == 5 && nth < sizeof(requests) / sizeof(*requests); nth++)
		if (!strcmp(argv[1], requests[nth].name))
			request = &requests[nth];
	if (!request)
		return 2;
	long clients = atol(argv[2]), calls = atol(argv[3]);
	uint32_t argument = (uint32_t) atol(argv[4]);
	struct tally *tallies = mmap(NULL, (size_t) clients * sizeof(*tallies), PROT_READ | PROT_WRITE,
				     MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (tallies == MAP_FAILED)
		return 1;
	slurm_init(NULL);
	/* The programs that started this one may have had children. */
	double started = now(), cpu_before = cpu_of_children();
	for (long client = 0; client < clients; client++) {
		pid_t child = fork();
		if (child < 0)
			return 1;
		if (child > 0)
			continue;
		if (request->send == submit_workflow && begin_workflow(client))
			_exit(1);
		random_state = (uint64_t) (started * 1e6) * (uint64_t) clients + (uint64_t) client;
		for (long call = client; call < calls; call += clients)
			send_one(request, argument, &tallies[client]);
		for (int is_due = !calls; is_due; is_due = access("stop", F_OK)) {
			send_one(request, argument, &tallies[client]);
			usleep(PAUSE_US);
		}
		_exit(0);
	}
	int status, crashed = 0;
	while (wait(&status) > 0)
		crashed |= status != 0;
	struct tally sum = { 0 };
	for (long client = 0; client < clients; client++) {
		sum.calls += tallies[client].calls;
		sum.failed += tallies[client].failed;
		if (tallies[client].longest > sum.longest)
			sum.longest = tallies[client].longest;
	}
	printf("%ld %ld %f %f %f\n", sum.calls, sum.failed, now() - started, sum.longest,
	       cpu_of_children() - cpu_before);
	return crashed;
}
