// Package slurmtest runs a real Slurm cluster of one node, for tests and benchmarks. It needs root. In a network namespace, an interface
// must have an address other than 127.0.0.1, or Slurm resolves no names.
package slurmtest

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/e2e/harness"
)

// PollInterval is how often to poll Slurm. Its own command for waiting sleeps for ten seconds.
const PollInterval = 200 * time.Millisecond

// Cluster is a running cluster. Its partitions are "all", the default; "short", for jobs of up to five minutes; and "closed", whose
// jobs stay queued.
type Cluster struct {
	// Env is the variable with which the commands of any user find the cluster.
	Env     string
	daemons []*harness.Process
}

// config configures a cluster of only this machine, whose daemons keep everything in dir.
func config(dir, host string, controller, node, cpus int) string {
	return fmt.Sprintf(`ClusterName=test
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
NodeName=%[2]s NodeAddr=127.0.0.1 CPUs=%[5]d RealMemory=4096 State=UNKNOWN
PartitionName=all Nodes=ALL Default=YES MaxTime=INFINITE State=UP
PartitionName=short Nodes=ALL MaxTime=5 State=UP
PartitionName=closed Nodes=ALL MaxTime=INFINITE State=DOWN
`, dir, host, controller, node, cpus)
}

// Start starts a cluster whose node has so many CPUs, and waits until it is idle. dir is an empty directory with a short path.
func Start(ctx context.Context, dir string, cpus int) (_ *Cluster, err error) {
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("read the hostname: %w", err)
	}
	host, _, _ = strings.Cut(host, ".")
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, err
	}
	key := make([]byte, 1024)
	_, _ = rand.Read(key) // never fails
	err = errors.Join(
		os.Chmod(dir, 0o755), os.Mkdir(filepath.Join(dir, "controller"), 0o700), os.Mkdir(filepath.Join(dir, "node"), 0o755),
		os.WriteFile(filepath.Join(dir, "munge.key"), key, 0o600),
		os.WriteFile(filepath.Join(dir, "slurm.conf"), []byte(config(dir, host, ports.HTTP, ports.RPC, cpus)), 0o644),
	)
	if err != nil {
		return nil, fmt.Errorf("set up Slurm: %w", err)
	}
	c := &Cluster{Env: "SLURM_CONF=" + filepath.Join(dir, "slurm.conf")}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, c.Stop())
		}
	}()
	for _, command := range [][]string{
		{"munged", "--foreground", "--force", "--socket=" + dir + "/munge.socket", "--key-file=" + dir + "/munge.key",
			"--pid-file=" + dir + "/munge.pid", "--seed-file=" + dir + "/munge.seed", "--log-file=" + dir + "/munge.log"},
		{"slurmctld", "-D"},
		{"slurmd", "-D"},
	} {
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), c.Env)
		d, err := harness.StartProcess(cmd, filepath.Join(dir, command[0]+".out"))
		if err != nil {
			return nil, err
		}
		c.daemons = append(c.daemons, d)
	}
	var state string
	if err := harness.Poll(ctx, PollInterval, func() (bool, error) {
		state, _ = c.Run(ctx, "sinfo", "-h", "-p", "all", "-o", "%T") // it fails until the controller listens
		return state == "idle", nil
	}); err != nil {
		return nil, fmt.Errorf("wait for Slurm's node, which is %q: %w", state, err)
	}
	return c, nil
}

// Run runs one of Slurm's commands, and returns its trimmed output.
func (c *Cluster) Run(ctx context.Context, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	var stderr bytes.Buffer
	cmd.Env, cmd.Stderr = append(os.Environ(), c.Env), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}

// Stop stops the daemons, but not running jobs, and returns the ends of their logs.
func (c *Cluster) Stop() (logs string) {
	for _, d := range slices.Backward(c.daemons) {
		_ = d.Stop() // it kills a daemon that does not stop
		logs += d.Tail()
	}
	return logs
}
