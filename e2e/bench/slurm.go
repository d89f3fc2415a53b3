package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/sheaf-run/agent/e2e/harness"
	"github.com/sheaf-run/agent/internal/wait"
)

// slurmConcurrency is how many tasks Slurm may run concurrently. It starts new ones about once a second, so this limit determines
// its rate. With the default of one per CPU, it runs two per second.
const slurmConcurrency = 100

// slurmPollInterval is how often Slurm's queue is polled. Its own command for waiting sleeps for ten seconds.
const slurmPollInterval = 200 * time.Millisecond

// slurmConfig configures a cluster of only this machine, whose daemons keep everything in dir.
func slurmConfig(dir, host string, controller, node int) string {
	return fmt.Sprintf(`ClusterName=bench
SlurmctldHost=%[2]s(127.0.0.1)
SlurmUser=root
SlurmdUser=root
AuthType=auth/munge
AuthInfo=socket=%[1]s/munge.socket
CredType=cred/munge
StateSaveLocation=%[1]s/controller
SlurmdSpoolDir=%[1]s/node
SlurmctldPidFile=%[1]s/controller.pid
SlurmdPidFile=%[1]s/node.pid
SlurmctldPort=%[3]d
SlurmdPort=%[4]d
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SwitchType=switch/none
MpiDefault=none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SchedulerType=sched/builtin
SchedulerParameters=sched_min_interval=0,batch_sched_delay=0,default_queue_depth=10000
SlurmdParameters=config_overrides
JobAcctGatherType=jobacct_gather/none
AccountingStorageType=accounting_storage/none
JobCompType=jobcomp/none
MaxArraySize=10001
MaxJobCount=20000
ReturnToService=2
NodeName=%[2]s NodeAddr=127.0.0.1 CPUs=%[5]d State=UNKNOWN
PartitionName=all Nodes=ALL Default=YES MaxTime=INFINITE State=UP
`, dir, host, controller, node, slurmConcurrency)
}

// slurm returns how many tasks of an array Slurm runs per second, on its own cluster on this machine.
func (b *bench) slurm(ctx context.Context, n int) (rate float64, err error) {
	dir, err := os.MkdirTemp(b.root, "slurm-")
	if err != nil {
		return 0, fmt.Errorf("create a directory: %w", err)
	}
	defer os.RemoveAll(dir)
	host, err := os.Hostname()
	if err != nil {
		return 0, fmt.Errorf("read the hostname: %w", err)
	}
	host, _, _ = strings.Cut(host, ".")
	ports, err := harness.FreePorts()
	if err != nil {
		return 0, err
	}
	key := make([]byte, 1024)
	_, _ = rand.Read(key) // never fails
	err = errors.Join(
		os.Mkdir(filepath.Join(dir, "controller"), 0o700), os.Mkdir(filepath.Join(dir, "node"), 0o700),
		os.WriteFile(filepath.Join(dir, "munge.key"), key, 0o600),
		os.WriteFile(filepath.Join(dir, "slurm.conf"), []byte(slurmConfig(dir, host, ports.HTTP, ports.RPC)), 0o600),
	)
	if err != nil {
		return 0, fmt.Errorf("set up Slurm: %w", err)
	}
	env := append(os.Environ(), "SLURM_CONF="+filepath.Join(dir, "slurm.conf"))
	var daemons []*harness.Process
	defer func() {
		for _, d := range daemons {
			_ = d.Stop()
			if err != nil {
				err = fmt.Errorf("%w\n%s", err, d.Tail())
			}
		}
	}()
	for _, command := range [][]string{
		{"munged", "--foreground", "--force", "--socket=" + dir + "/munge.socket", "--key-file=" + dir + "/munge.key",
			"--pid-file=" + dir + "/munge.pid", "--seed-file=" + dir + "/munge.seed", "--log-file=" + dir + "/munge.log"},
		{"slurmctld", "-D"},
		{"slurmd", "-D"},
	} {
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Dir, cmd.Env = dir, env
		d, err := harness.StartProcess(cmd, filepath.Join(dir, command[0]+".out"))
		if err != nil {
			return 0, err
		}
		daemons = append([]*harness.Process{d}, daemons...) // the last one started is the first to stop
	}
	runSlurm := func(name string, args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Env = env
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("%s: %w: %s", name, err, tail(stderr.String()))
		}
		return strings.TrimSpace(string(out)), nil
	}
	for {
		if state, err := runSlurm("sinfo", "-h", "-o", "%T"); err == nil && state == "idle" {
			break
		} else if ctx.Err() != nil {
			return 0, fmt.Errorf("wait for Slurm's node, which is %q: %w", state, errors.Join(err, context.Cause(ctx)))
		}
		if err := wait.Sleep(ctx, slurmPollInterval); err != nil {
			return 0, fmt.Errorf("wait for Slurm: %w", err)
		}
	}
	start := time.Now()
	if _, err := runSlurm("sbatch", fmt.Sprintf("--array=0-%d", n-1), "--output=/dev/null", "--error=/dev/null", "--chdir=/",
		"--wrap=/bin/true"); err != nil {
		return 0, err
	}
	for {
		states, err := runSlurm("squeue", "-h", "-r", "-t", "all", "-o", "%T")
		if err != nil {
			return 0, err
		}
		if strings.Count(states, "COMPLETED") == n {
			return float64(n) / time.Since(start).Seconds(), nil
		}
		if err := wait.Sleep(ctx, slurmPollInterval); err != nil {
			return 0, fmt.Errorf("wait for Slurm's tasks, %d of %d completed: %w", strings.Count(states, "COMPLETED"), n, err)
		}
	}
}

// tail returns the end of a program's output, for errors.
func tail(content string) string { return strings.TrimSpace(content[max(0, len(content)-1000):]) }
