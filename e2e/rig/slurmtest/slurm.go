// Package slurmtest runs a real Slurm cluster on this machine, for tests and benchmarks. It needs root. In a network namespace, an
// interface must have an address other than 127.0.0.1, or Slurm resolves no names.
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
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// PollInterval is how often to poll Slurm. Its own command for waiting sleeps for ten seconds.
const PollInterval = 200 * time.Millisecond

// Cluster is a running cluster. Its partitions are "all", the default; "short", for jobs of up to five minutes; and "closed", whose
// jobs stay queued.
type Cluster struct {
	// Env is the variable with which the commands of any user find the cluster.
	Env string
	// Private is a directory of [StartIsolated] whose contents the nodes do not see.
	Private string
	// Netns is the path of its network namespace; "" for that of this process.
	Netns   string
	daemons []*harness.Process
}

// config configures a cluster of only this machine, whose daemons keep everything in dir.
func config(dir, host string, controller, node, nodes, cpus int) string {
	return fmt.Sprintf(`ClusterName=test
SlurmctldHost=%[2]s(127.0.0.1)
SlurmUser=root
SlurmdUser=root
AuthType=auth/munge
AuthInfo=socket=%[1]s/munge.socket
CredType=cred/munge
StateSaveLocation=%[1]s/controller
SlurmdSpoolDir=%[1]s/%%n
SlurmctldPidFile=%[1]s/controller.pid
SlurmdPidFile=%[1]s/%%n.pid
SlurmctldPort=%[3]d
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
NodeName=n[1-%[6]d] NodeHostname=%[2]s NodeAddr=127.0.0.1 Port=[%[4]d-%[7]d] CPUs=%[5]d RealMemory=262144 State=UNKNOWN
PartitionName=all Nodes=ALL Default=YES MaxTime=INFINITE State=UP
PartitionName=short Nodes=ALL MaxTime=5 State=UP
PartitionName=closed Nodes=ALL MaxTime=INFINITE State=DOWN
`, dir, host, controller, node, cpus, nodes, node+nodes-1)
}

// Start starts a cluster whose node has so many CPUs, and waits until it is idle. dir is an empty directory with a short path.
func Start(ctx context.Context, dir string, cpus int) (*Cluster, error) {
	return new(Cluster).start(ctx, dir, 1, cpus)
}

// StartIsolated starts a cluster in a network namespace of its own, with the nodes n1, n2 and so on. It ends with the test, and so do its
// jobs.
func StartIsolated(t testing.TB, nodes, cpus int) *Cluster {
	t.Helper()
	holder := harness.StartDaemon(t, exec.Command("unshare", "-n", "sh", "-ec",
		"ip link set lo up; ip address add 127.0.0.2/8 dev lo; echo up; exec sleep infinity"))
	harness.WaitFor(t, "the network is up", func() bool { return strings.Contains(holder.Log(), "up") })
	c := &Cluster{Netns: fmt.Sprintf("/proc/%d/ns/net", holder.PID()), Private: harness.TempDir(t)}
	dir := harness.TempDir(t)
	if _, err := harness.Call(func(ctx context.Context) (*Cluster, error) { return c.start(ctx, dir, nodes, cpus) }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		harness.Eventually(harness.Timeout, func() bool {
			jobs, err := harness.Call(func(ctx context.Context) (string, error) { return c.Run(ctx, "squeue", "-h", "-a", "-o", "%i") })
			if jobs != "" {
				_, err = harness.Call(func(ctx context.Context) (string, error) { return c.Run(ctx, "scancel", strings.Fields(jobs)...) })
			}
			return err == nil && jobs == ""
		})
		c.Stop()
	})
	return c
}

// Enter makes a command run in the cluster's network namespace, as the user and group uid.
func (c *Cluster) Enter(cmd *exec.Cmd, uid int) {
	if cmd.Env = append(cmd.Environ(), c.Env); c.Netns != "" {
		wrapped := exec.Command("nsenter",
			slices.Concat([]string{"--net=" + c.Netns, fmt.Sprint("--setuid=", uid), fmt.Sprint("--setgid=", uid)}, cmd.Args)...)
		cmd.Path, cmd.Args = wrapped.Path, wrapped.Args
	}
}

func (c *Cluster) start(ctx context.Context, dir string, nodes, cpus int) (_ *Cluster, err error) {
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("read the hostname: %w", err)
	}
	host, _, _ = strings.Cut(host, ".")
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, err
	}
	if c.Netns != "" { // all are free there, and the nodes need a range
		ports.HTTP, ports.RPC = 6817, 6818
	}
	key := make([]byte, 1024)
	_, _ = rand.Read(key) // never fails
	err = errors.Join(
		os.Chmod(dir, 0o755), os.Mkdir(filepath.Join(dir, "controller"), 0o700),
		os.WriteFile(filepath.Join(dir, "munge.key"), key, 0o600),
		os.WriteFile(filepath.Join(dir, "slurm.conf"), []byte(config(dir, host, ports.HTTP, ports.RPC, nodes, cpus)), 0o644),
	)
	if err != nil {
		return nil, fmt.Errorf("set up Slurm: %w", err)
	}
	c.Env = "SLURM_CONF=" + filepath.Join(dir, "slurm.conf")
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, c.Stop())
		}
	}()
	commands := [][]string{
		{"munged", "--foreground", "--force", "--socket=" + dir + "/munge.socket", "--key-file=" + dir + "/munge.key",
			"--pid-file=" + dir + "/munge.pid", "--seed-file=" + dir + "/munge.seed", "--log-file=" + dir + "/munge.log"},
		{"slurmctld", "-D"},
	}
	for node := range nodes {
		command := []string{"slurmd", "-D", "-N", fmt.Sprint("n", node+1)}
		if c.Private != "" {
			command = append([]string{"unshare", "--mount", "sh", "-c", `mount -t tmpfs none "$0" && exec "$@"`, c.Private}, command...)
		}
		commands = append(commands, command)
	}
	for i, command := range commands {
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Dir = dir
		c.Enter(cmd, 0)
		d, err := harness.StartProcess(cmd, filepath.Join(dir, fmt.Sprint(command[0], i, ".out")))
		if err != nil {
			return nil, err
		}
		c.daemons = append(c.daemons, d)
	}
	ctx, cancel := context.WithTimeout(ctx, harness.Timeout)
	defer cancel()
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
	cmd.Stderr = &stderr
	c.Enter(cmd, 0)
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
