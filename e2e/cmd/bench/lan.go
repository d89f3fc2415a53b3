package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/sheaf"
)

// The numbers of a LAN's hosts, which end their addresses.
const (
	switchHost = iota
	bucketHost
	userHost
	serverHost
	firstNode

	lanPrefix = "198.18.0."
	nodeSlots = 2
)

// linkScript connects a host to the switch. It gets the host's number and PID, and the last number.
// The counters are behind both caps of a path, so they miss what a cap has dropped.
const linkScript = `host="nsenter -n -t $2"
ip link add h$1 type veth peer name eth0 netns $2; ip link set h$1 master switch up
$host sh -ec "ip link set lo up; ip address add ` + lanPrefix + `$1/24 dev eth0; ip link set eth0 up"
$host nft "table ip bench { chain received { type filter hook input priority 0;
  $(seq -f 'iif eth0 ip saddr ` + lanPrefix + `%g counter;' $3) }; }"
`

// capScript caps both directions of a host's link. It gets the host's number and PID, and the bytes a second.
const capScript = `cap="root tbf rate $3bps burst 128k latency 200ms"
tc qdisc add dev h$1 $cap; nsenter -n -t $2 tc qdisc add dev eth0 $cap`

// lan is a switch and its hosts, each in a network namespace. No other network is reachable from them. It needs root.
type lan struct {
	dir, agent string
	nodes      int
	hosts      []*harness.Process // keep the namespaces
	daemons    []*harness.Process
	mounts     []string
}

func hostAddress(host int) string { return fmt.Sprint(lanPrefix, host) }

func bucketAddress() string { return hostAddress(bucketHost) + ":7070" }

// startLAN starts a cluster of a binary in s.dir. rate caps all links but the bucket's, unless it is 0. The caller must stop the LAN.
func (s shellBench) startLAN(ctx context.Context, binary string, nodes, rate int) (*lan, error) {
	return s.startLANWith(ctx, binary, lanOptions{nodes: nodes, rate: rate, start: (*lan).startCluster})
}

// lanOptions describe a LAN.
type lanOptions struct {
	nodes, rate int
	disk        int                               // bytes of a disk for the work of each host but the bucket's; 0 is the machine's
	start       func(*lan, context.Context) error // starts what runs the tasks
}

func (s shellBench) startLANWith(ctx context.Context, binary string, o lanOptions) (*lan, error) {
	l := &lan{dir: filepath.Join(s.dir, "lan-"+binary), agent: filepath.Join(s.dir, binary), nodes: o.nodes}
	_, err := measureCommand(s.command(ctx, fmt.Sprintf("mkdir -p %s/{bin,{0..%d}/disk}", l.dir, firstNode+o.nodes-1)))
	for err == nil && len(l.hosts) < firstNode+o.nodes {
		err = errors.Join(l.addDisk(ctx, o.disk), l.addHost(ctx))
	}
	if err == nil {
		err = l.startBucket(ctx)
	}
	if err == nil {
		err = o.start(l, ctx)
	}
	for host := userHost; err == nil && o.rate > 0 && host < len(l.hosts); host++ {
		_, err = measureCommand(l.enter(ctx, switchHost, "bash", "-ec",
			fmt.Sprintln("set --", host, l.hosts[host].PID(), o.rate)+capScript))
	}
	if err != nil {
		l.stop()
		return nil, err
	}
	return l, nil
}

// addDisk creates the directories for the work of the next host.
func (l *lan) addDisk(ctx context.Context, size int) error {
	disk := l.disk(len(l.hosts))
	if size > 0 && len(l.hosts) > bucketHost {
		if err := unix.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprintf("size=%d,uid=%d", size, nobody)); err != nil {
			return fmt.Errorf("mount a small disk: %w", err)
		}
		l.mounts = append(l.mounts, disk)
	}
	return exec.CommandContext(ctx, "install", "-d", "-o", fmt.Sprint(nobody), disk+"/tmp", disk+"/work").Run()
}

func (l *lan) addHost(ctx context.Context) error {
	host, script := len(l.hosts), linkScript
	cmd := exec.Command("sleep", "infinity")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	p, err := harness.StartProcess(cmd, l.home(host)+".log")
	if err != nil {
		return err
	}
	l.hosts = append(l.hosts, p)
	if host == switchHost {
		script = "ip link add name switch up type bridge"
	}
	args := fmt.Sprintln("set --", host, p.PID(), firstNode+l.nodes-1)
	_, err = measureCommand(l.enter(ctx, switchHost, "bash", "-ec", args+script))
	return err
}

// startBucket starts the service with the bucket "lake".
func (l *lan) startBucket(ctx context.Context) error {
	program, err := harness.FindTool(s3test.Program)
	if err != nil {
		return err
	}
	secret := filepath.Join(l.dir, "secret")
	_, err = measureCommand(exec.CommandContext(ctx, "install", program, l.home(bucketHost)))
	if err := errors.Join(err, os.WriteFile(secret, []byte(s3test.Secret), 0o600), os.Chown(secret, nobody, nobody)); err != nil {
		return err
	}
	_, err = l.startDaemon(ctx, bucketHost, fmt.Sprintf("mkdir -p ~/s3/lake; exec ~/%s -q -a %s -s %s -p %s posix ~/s3",
		s3test.Program, s3test.Key, s3test.Secret, bucketAddress()))
	return err
}

// clientBlock returns the block of a client that may write to the bucket.
func (l *lan) clientBlock(drivers string) string {
	access := s3Block("http://"+bucketAddress(), filepath.Join(l.dir, "secret"))
	return harness.ClientBlock("drivers = ["+drivers+"]", fmt.Sprint("slots = ", nodeSlots), access)
}

func (l *lan) startAgent(ctx context.Context, host int, body string) error {
	conf := fmt.Sprintf("name = \"h%d\"\ndata_dir = \"%s/data\"\nbind = %q\ninsecure = true\n", host, l.disk(host), hostAddress(host))
	p, err := l.startDaemon(context.WithoutCancel(ctx), host, "echo '"+conf+body+"' > agent.hcl; exec $agent start -config agent.hcl")
	if err == nil {
		_, err = p.WaitReady(ctx)
	}
	return err
}

// startCluster starts a server and the nodes, and waits until the nodes are ready.
func (l *lan) startCluster(ctx context.Context) error {
	err := l.startAgent(ctx, serverHost, harness.ServerBlock())
	for host := firstNode; err == nil && host < len(l.hosts); host++ {
		err = l.startAgent(ctx, host, fmt.Sprintf("join = [\"%s:7612\"]\n%s", hostAddress(serverHost), l.clientBlock(`"exec"`)))
	}
	if err != nil {
		return err
	}
	return l.awaitNodes(ctx, l.nodes)
}

func (l *lan) awaitNodes(ctx context.Context, count int) error {
	return harness.Poll(ctx, harness.PollInterval, func() (bool, error) {
		out, err := commandOutput(l.command(ctx, userHost, "$agent node list"))
		return strings.Count(out, fmt.Sprintf(" %s ", sheaf.NodeReady)) == count, err
	})
}

// disk returns the directory of a host's work, temporary files and agent.
func (l *lan) disk(host int) string { return l.home(host) + "/disk" }

func (l *lan) home(host int) string { return fmt.Sprint(l.dir, "/", host) }

// enter prepares a command of root on a host.
func (l *lan) enter(ctx context.Context, host int, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", append([]string{"-n", "-t", fmt.Sprint(l.hosts[host].PID())}, args...)...)
}

// command prepares a script of a user without root on a host.
func (l *lan) command(ctx context.Context, host int, script string) *exec.Cmd {
	cmd := l.enter(ctx, host, "-S", fmt.Sprint(nobody), "-G", fmt.Sprint(nobody), "bash", "-o", "pipefail", "-ec", script)
	cmd.Dir, cmd.WaitDelay = filepath.Join(l.disk(host), "work"), harness.Timeout
	cmd.Env = append(s3test.Env("http://"+bucketAddress()), "PATH="+l.dir+"/bin:/usr/bin:/bin", "HOME="+l.home(host),
		"TMPDIR="+l.disk(host)+"/tmp", "SHEAF_ADDR=http://"+hostAddress(serverHost)+":7610", "agent="+l.agent)
	return cmd
}

// startDaemon starts a script that runs until ctx ends or the LAN stops.
func (l *lan) startDaemon(ctx context.Context, host int, script string) (*harness.Process, error) {
	p, err := harness.StartProcess(l.command(ctx, host, script), l.home(host)+".log")
	if err == nil {
		l.daemons = append(l.daemons, p)
	}
	return p, err
}

func (l *lan) stop() {
	for _, p := range slices.Backward(slices.Concat(l.hosts, l.daemons)) {
		_ = p.Stop() // then it was killed
	}
	for _, dir := range l.mounts {
		_ = unix.Unmount(dir, unix.MNT_DETACH) // otherwise the directory stays
	}
	_ = os.RemoveAll(l.dir)
}

// route is a direction between two hosts.
type route struct{ from, to int }

// readCounters returns the bytes that have arrived so far, with their IP headers.
func (l *lan) readCounters(ctx context.Context) (map[route]float64, error) {
	counters := map[route]float64{}
	for to := bucketHost; to < len(l.hosts); to++ {
		out, err := commandOutput(l.enter(ctx, to, "nft", "list", "table", "ip", "bench"))
		if err != nil {
			return nil, err
		}
		for _, rule := range strings.Split(out, lanPrefix)[1:] {
			var from, packets, size int
			if _, err := fmt.Sscanf(rule, "%d counter packets %d bytes %d", &from, &packets, &size); err != nil {
				return nil, fmt.Errorf("parse the counter %q: %w", rule, err)
			}
			counters[route{from, to}] = float64(size)
		}
	}
	return counters, nil
}

// commandOutput runs a command and returns its stdout.
func commandOutput(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd, err, tail(stderr.String()))
	}
	return string(out), nil
}
