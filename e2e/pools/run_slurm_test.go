package pools

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/e2e/rig/slurmtest"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

// slurmPrelude precedes each script. Each has its own account, by which it finds its jobs, and its own TMPDIR, by which it finds its
// processes. clean checks that none of them and no file is left. count loops, because Slurm signals children first: a shell that only
// waited for its child could exit before its own signal. wrap runs a script before each call of a program.
const slurmPrelude = `set -u; mkdir home tmp work; export HOME=$PWD/home TMPDIR=$PWD/tmp SBATCH_ACCOUNT=a$$; cd work; touch x
slurm() { agent run -on slurm "$@"; }
await() { until eval "$1"; do sleep 0.1; done; }
queue() { squeue -h -a -A $SBATCH_ACCOUNT -o %i "$@"; }
processes() { grep -lsxzF "MARK=$TMPDIR" /proc/[0-9]*/environ; }
left() { queue; processes; ls -A "$TMPDIR"; find . -name '.sheaf*'; }
clean() { await '[ -z "$(unset MARK; left)" ]'; echo clean; }
fails() { "${@:2}" 2> ~/stderr; echo "exit $?"; grep -qE -- "$1" ~/stderr || cat ~/stderr; }
wrap() { mkdir ~/bin; printf '#!/bin/sh\n%s\nexec %s "$@"\n' "$2" $(command -v $1) > ~/bin/$1; chmod +x ~/bin/$1; PATH=~/bin:$PATH; }
export MARK=$TMPDIR
count='n=$(cat $SHEAF_CHECKPOINT_DIR/n 2>/dev/null || echo 0); echo $n $SLURM_JOB_ID >> starts; [ -e started ] && exit 0
	trap "echo 7 > $SHEAF_CHECKPOINT_DIR/n; exit" TERM; : > started; while :; do sleep 1 & wait; done; : {}'
`

// scenarioTimeout bounds a scenario that is not long, and pipeTimeout the wait for the processes that it leaves behind.
const scenarioTimeout, pipeTimeout = 90 * time.Second, 5 * time.Second

var slurmScenarios = []struct {
	name, script, want string
	long               bool
}{
	{name: "like a local run", want: "640\n1 s3cret x function\n2 s3cret x function\nin\nexit 7\nclean\n", script: `
		umask 027; export SECRET=s3cret HTTPS_PROXY=http://127.0.0.1:1 SBATCH_EXPORT=NONE; f() { echo function; }; export -f f
		printf '#!/bin/bash\necho $1 $SECRET $(printenv a.b) $(f) > $2\n' > task; chmod +x task
		seq 2 | env a.b=x agent run -on slurm -q -nodes 2 -env SECRET -o out -- ./task {} {out}; stat -c %a out/1; cat out/*
		echo in | fails '' slurm -- 'cat; grep -rls "$SECRET" .sheaf* $HOME $TMPDIR || true
			scontrol write batch_script $SLURM_JOB_ID - | grep $SECRET || true; exit 7'; clean`},
	{name: "buckets", want: s3test.ScenarioOutput + "clean\n",
		script: "S3_ADDRESS=127.0.0.1:9000 on='-on slurm'; configure() { :; }\n" + s3test.Scenario + "clean"},
	{name: "done", want: harness.DoneScenarioOutput + "clean\n", script: "S=$HOME on='-on slurm'; " + harness.DoneScenario + "clean"},
	{name: "job run", want: harness.JobRunScenarioOutput + "clean\n", script: "on='-on slurm'; " + harness.JobRunScenario + "clean"},
	// Only the login shell finds the cluster.
	{name: "via a login node", want: "1 2 3 4\n1 2 3 4\n4\n5\n1 2 3 4 5\n", script: `unset SLURM_CONF
		task='echo {seed} >> $HOME/ran; echo {seed} | tee {out}; until [ {seed} != 4 -o -e $HOME/go ]; do sleep 0.1; done'
		run=(agent run -via h1 -on slurm -resume -o runs -sweep); on_host() { ssh -n h1 "echo; $1" 2> /dev/null | tail -n +3; }
		"${run[@]}" seed=1..4 -- "$task" > ~/first 2> ~/err & await '[ -e runs/seed=3 ]'; pkill -KILL -P $! -x ssh
		await 'grep -q "logging in again" ~/err'; disown; kill -9 $!; on_host 'touch go'
		"${run[@]}" seed=1..4 -- "$task" 2> ~/err | xargs; cat runs/seed=* | xargs; grep -c succeeded runs/results.csv
		"${run[@]}" seed=5 -detach -- "$task" &> ~/err; agent job attach -via h1 . 2> ~/err; on_host 'sort ran | xargs'`},
	{name: "request", want: "3 556M 5:00 short\n", script: `
		slurm -walltime 5m -memory 100MiB -sbatch "-p 'short' -c3" -- 'squeue -h -j $SLURM_JOB_ID -o "%C %m %l %P"'`},
	// A pipeline requested the default memory of a jobspec, far less than the default of a site.
	{name: "pipeline without memory", want: "done\n0\n", script: `
		wrap sbatch 'echo "$*" >> ~/requests'; echo 'job "a" { shell = "echo done" }' > p.hcl
		slurm -q p.hcl 2> ~/err || cat ~/err; grep -c -e --mem ~/requests`},
	// One timeout of a busy controller ended the command.
	{name: "the first sbatch times out", want: "ran\nexit 0\n1\n", script: `
		wrap sbatch 'mkdir ~/busy 2> /dev/null && {
			echo "sbatch: error: Batch job submission failed: Socket timed out on send/recv operation" >&2; exit 1; }'
		slurm -- echo ran 2> ~/err; echo "exit $?"; grep -c '^warning: .*Socket timed out' ~/err`},
	{name: "invalid requests", want: "exit 2\nexit 5\nexit 5\nclean\n", script: `
		fails 'cannot have --quiet or -Q' slurm -sbatch -Q -- true
		fails 'invalid partition specified: nowhere' slurm -sbatch '-p nowhere' -- true
		fails PartitionTimeLimit slurm -sbatch '-p short' -walltime 1h -- true; clean`},
	// The namespace has no route to this address.
	{name: "unreachable", want: "exit 5\nclean\n", script: `
		fails 'cannot reach the command: 192.0.2.1.*unreachable.*-advertise' slurm -advertise 192.0.2.1 -- true; clean`},
	{name: "not shared", want: "exit 5\nexit 5\nclean\n", script: `
		fails "node n. does not see $PRIVATE/out" slurm x -o $PRIVATE/out -- touch {out}
		cd $PRIVATE; fails "must share $PRIVATE$" slurm -- true; clean`},
	{name: "interrupt and resume", want: "130\nclean\n0\n7\n", script: `
		set -m; agent run -on slurm -q x -checkpoint -- "$count" 2> ../stderr & set +m; await '[ -e started ]'
		kill -INT -$!; wait $!; echo $?; clean
		slurm -q x -checkpoint -resume -- "$count" 2> ../stderr; cut -d' ' -f1 starts`},
	{name: "kill", want: "clean\nclean\n", script: `
		agent run -on slurm x -o out -- 'touch started; sleep 600; touch {out}' & await '[ -e started ]'; disown; kill -9 $!; clean
		SCANCEL_PARTITION=all agent run -on slurm -q -sbatch '-p closed' -- true &
		await '[ -n "$(queue)" ]'; disown; kill -9 $!; clean`},
	{name: "defaults of the user", want: "1 true\nexit 5\nclean\n", script: `
		run=(env SCANCEL_INTERACTIVE=true SQUEUE_PARTITION=closed SBATCH_WAIT=1 SBATCH_ARRAY_INX=1-2 agent run -on slurm)
		"${run[@]}" -- 'echo ${SLURM_ARRAY_TASK_COUNT:-1} $SCANCEL_INTERACTIVE'
		fails PartitionTimeLimit "${run[@]}" -sbatch '-p short' -walltime 01:00:00 -- true; grep warning ~/stderr; clean`},
	// Stderr is live, so stdout would have been printed by the time that it arrives.
	{name: "stdout of a replaced job", want: "a\nb\na\na\n1\n", script: `
		task='echo $0; [ -e again ] || { sleep 0.3; echo waiting >&2; while :; do sleep 1 & wait; done; }'
		replace() { await 'grep -qs waiting ~/err'; touch again; scancel $(queue); wait $!; }
		slurm -q -nodes 1 -sbatch -c2 -sweep v=a,b -- sh -c "${task/\$0/{v\}}" 2> ~/err & replace; grep warning ~/err; rm again ~/err
		slurm -q -- sh -c "$task" a 2> ~/err & replace; grep -c 'stdout may repeat' ~/err`},
	{name: "preempted", want: "0\n1\n0\n7\n2\n", script: `
		slurm -q x -checkpoint -- "$count" 2> ~/err & await '[ -e started ]'; scancel $(queue); wait $!; echo $?
		grep -c 'stdout and outputs may be incomplete: 1 task, such as x,' ~/err
		cut -d' ' -f1 starts; cut -d' ' -f2 starts | uniq | wc -l`},
	// The script holds the lock, as an attempt on a node that was declared lost would.
	{name: "checkpoint in use", want: "exit 3\nold\nnew\n", script: `
		task='d=$(printenv SHEAF_CHECKPOINT_DIR); h=$(printenv HOME); echo $d > $h/dir; : {}
			[ -e $h/again ] && echo new >> $d/log && cat $d/log'
		fails '' slurm -q x -checkpoint -- "$task"; dir=$(cat ~/dir); touch ~/again; exec 8> $dir.lock; flock 8
		slurm -q x -checkpoint -only-failed -- "$task" 2> ~/err 8>&- & await 'grep -qs "waiting for an earlier" ~/err'
		echo old >> $dir/log; flock -u 8; wait $!`},
	{name: "walltime", long: true, want: "0\n7\n2\nclean\n", script: `
		slurm -q x -checkpoint -walltime 1m -- "$count" 2> ~/err; cut -d' ' -f1 starts; cut -d' ' -f2 starts | uniq | wc -l; clean`},
	// The variable acts like the default of a partition: the command does not know the limit.
	{name: "no time for the timeout", want: "exit 5\nclean\n", script: `
		SBATCH_TIMELIMIT=1 fails "leaves before the task's timeout of 50s" slurm x -timeout 50s -- true {}; clean`},
	{name: "replaced before its first checkpoint", want: "0\n", script: `
		slurm -q x -checkpoint -- '[ -e started ] && exit; : > started; while :; do sleep 1 & wait; done; : {}' 2> ~/err &
		await '[ -e started ]'; scancel $(queue); wait $!; echo $?; grep continued ~/err`},
	{name: "the allocation is cancelled", want: "5\n2\n0\n7\n", script: `
		id=$(salloc --no-shell 2>&1 | sed -n 's/.*Granted job allocation //p')
		SLURM_JOB_ID=$id SLURM_JOB_CPUS_PER_NODE=1 slurm x -checkpoint -- "$count" 2> ~/err & await '[ -e started ]'; scancel $id
		wait $!; echo $?; grep -c "job $id, in which\|^to continue" ~/err
		slurm -q x -checkpoint -resume -- "$count" 2> ~/err; cut -d' ' -f1 starts`},
	{name: "a detached pipeline reuses its results", want: "1\n2\nclean\n", script: `mkdir in; cat > p.hcl <<'END'
job "a" {
  input "in" { source = "in" }
  split { glob = "*" }
  shell = "echo ran ${item.name} >&2"
}
END
		for i in 1 2; do touch in/$i; agent job attach $(slurm -detach -nodes 1 p.hcl) 2>&1 | sed -n 's/^ran //p'; done; clean`},
	// The tasks wait for each other, so they need all four cores.
	{name: "inside an allocation", want: "n1 1\nn1 1\nn2 1\nn2 1\nclean\n", script: `
		seq 4 > items; echo 'touch $1.up; until [ $(ls *.up | wc -l) = 4 ]; do sleep 0.1; done
			echo $SLURMD_NODENAME $(squeue -h -A $SBATCH_ACCOUNT | wc -l)' > task
		sbatch -Q -N2 -c2 -o log --wrap 'agent run -q -on slurm -- sh task {} < items'; await '[ -z "$(queue)" ]'; sort log; clean`},
}

// TestRunOnSlurm runs `agent run -on slurm` without root.
func TestRunOnSlurm(t *testing.T) {
	t.Parallel()
	slurm := slurmtest.StartIsolated(t, 2, 16)
	s3test.Install(t)
	login, bin, err := sshtest.StartLoginNode(t.Context(), harness.TempDir(t), slurm.Netns, "echo export "+slurm.Env+" > home/.profile")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(login.Kill)
	for _, s := range slurmScenarios {
		if s.long && !harness.Long {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			dir := harness.TempDir(t)
			private, err := os.MkdirTemp(slurm.Private, "")
			if err := errors.Join(err, os.Chown(dir, nobody, nobody), os.Chown(private, nobody, nobody)); err != nil {
				t.Fatal(err)
			}
			timeout := scenarioTimeout
			if s.long {
				timeout = harness.Timeout
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			cmd := exec.CommandContext(ctx, "bash", "-c", slurmPrelude+s.script)
			cmd.Dir, cmd.WaitDelay, cmd.SysProcAttr = dir, pipeTimeout, &syscall.SysProcAttr{Setsid: true}
			cmd.Env = []string{"PATH=" + bin + ":" + filepath.Dir(harness.Binary) + ":/usr/bin:/bin", "PRIVATE=" + private}
			cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
			slurm.Enter(cmd, nobody)
			if got, err := cmd.CombinedOutput(); string(got) != s.want {
				t.Errorf("got %v\n%s\nwant\n%s", err, got, s.want)
			}
		})
	}
}
