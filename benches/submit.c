/* Submits batch jobs through libslurm, without the cost of starting sbatch for each.
 *
 *   submit CLIENTS JOBS      each of CLIENTS processes submits JOBS jobs; fails if one is refused
 */
#include <slurm/slurm.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

extern char **environ;

static int submit(int jobs)
{
	slurm_init(NULL);
	for (int nth = 0; nth < jobs; nth++) {
		job_desc_msg_t job;
		submit_response_msg_t *reply;
		slurm_init_job_desc_msg(&job);
		job.name = "bench";
		job.script = "#!/bin/sh\ntrue\n";
		job.work_dir = "/tmp";
		job.std_out = "/dev/null";
		job.user_id = getuid();
		job.group_id = getgid();
		job.environment = environ;
		while (environ[job.env_size])
			job.env_size++;
		if (slurm_submit_batch_job(&job, &reply) != SLURM_SUCCESS) {
			slurm_perror("slurm_submit_batch_job");
			return 1;
		}
		slurm_free_submit_response_response_msg(reply);
	}
	return 0;
}

int main(int argc, char **argv)
{
	if (argc != 3)
		return 2;
	for (int client = 0; client < atoi(argv[1]); client++) {
		pid_t child = fork();
		if (child < 0)
			return 1;
		if (child == 0)
			return submit(atoi(argv[2]));
	}
	int status, failed = 0;
	while (wait(&status) > 0)
		failed |= status != 0;
	return failed;
}
