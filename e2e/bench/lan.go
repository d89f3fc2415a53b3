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

	"github.com/sheaf-run/agent/e2e/harness"
	"github.com/sheaf-run/agent/e2e/s3test"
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

// linkScript connects a host to the switch. It gets the host's number and PID, the last number, and the cap in bytes a second or 0.
// The counters are behind both caps of a path, so they miss what a cap has dropped.
const linkScript = `host="nsenter -n -t $2"
ip link add h$1 type veth peer name eth0 netns $2; ip link set h$1 master switch up
$host sh -ec "ip link set lo up; ip address add ` + lanPrefix + `$1/24 dev eth0; ip link set eth0 up"
$host nft "table ip bench { chain received { type filter hook input priority 0;
  $(seq -f 'iif eth0 ip saddr ` + lanPrefix + `%g counter;' $3) }; }"
cap="root tbf rate $4bps burst 128k latency 200ms"
[ $4 = 0 ] || { tc qdisc add dev h$1 $cap; $host tc qdisc add dev eth0 $cap; }`

// lan is a switch and its hosts, each in a network namespace. No other network is reachable from them. It needs root.
type lan struct {
	dir, agent string
	nodes      int
	hosts      []*harness.Process // keep the namespaces
	daemons    []*harness.Process
}

func hostAddress(host int) string { return fmt.Sprint(lanPrefix, host) }

func bucketAddress() string { return hostAddress(bucketHost) + ":7070" }

// startLAN starts a cluster of a binary in s.dir. rate caps all links but the bucket's, unless it is 0. The caller must stop the LAN.
func (s shellBench) startLAN(ctx context.Context, binary string, nodes, rate int) (*lan, error) {
	l := &lan{dir: filepath.Join(s.dir, "lan-"+binary), agent: filepath.Join(s.dir, binary), nodes: nodes}
	_, err := measureCommand(s.command(ctx, fmt.Sprintf("mkdir -p %s/{0..%d}/{tmp,work}", l.dir, firstNode+nodes-1)))
	for err == nil && len(l.hosts) < firstNode+nodes {
		err = l.addHost(ctx, rate)
	}
	if err == nil {
		err = l.startCluster(ctx)
	}
	if err != nil {
		l.stop()
		return nil, err
	}
	return l, nil
}

func (l *lan) addHost(ctx context.Context, rate int) error {
	host, script := len(l.hosts), linkScript
	cmd := exec.Command("sleep", "infinity")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	p, err := harness.StartProcess(cmd, l.home(host)+".log")
	if err != nil {
		return err
	}
	l.hosts = append(l.hosts, p)
	switch host {
	case switchHost:
		script = "ip link add name switch up type bridge"
	case bucketHost:
		rate = 0
	}
	args := fmt.Sprintln("set --", host, p.PID(), firstNode+l.nodes-1, rate)
	_, err = measureCommand(l.enter(ctx, switchHost, "bash", "-ec", args+script))
	return err
}

// startCluster starts the bucket "lake", a server and the nodes, and waits until the nodes are ready.
func (l *lan) startCluster(ctx context.Context) error {
	program, err := harness.FindTool(s3test.Program)
	if err != nil {
		return err
	}
	secret := filepath.Join(l.dir, "secret")
	_, err = measureCommand(exec.CommandContext(ctx, "install", program, l.home(bucketHost)))
	if err := errors.Join(err, os.WriteFile(secret, []byte(s3test.Secret), 0o600), os.Chown(secret, nobody, nobody)); err != nil {
		return err
	}
	if _, err := l.startDaemon(ctx, bucketHost, fmt.Sprintf("mkdir -p ~/s3/lake; exec ~/%s -q -a %s -s %s -p %s posix ~/s3",
		s3test.Program, s3test.Key, s3test.Secret, bucketAddress())); err != nil {
		return err
	}
	client := harness.ClientBlock(`drivers = ["exec"]`, fmt.Sprint("slots = ", nodeSlots), s3Block("http://"+bucketAddress(), secret))
	for host := serverHost; host < len(l.hosts); host++ {
		body := harness.ServerBlock()
		if host != serverHost {
			body = fmt.Sprintf("join = [\"%s:7612\"]\n%s", hostAddress(serverHost), client)
		}
		conf := fmt.Sprintf("name = \"h%d\"\ndata_dir = \"%s/data\"\nbind = %q\ninsecure = true\n", host, l.home(host), hostAddress(host))
		p, err := l.startDaemon(context.WithoutCancel(ctx), host, "echo '"+conf+body+"' > agent.hcl; exec $agent start -config agent.hcl")
		if err == nil {
			_, err = p.WaitReady(ctx)
		}
		if err != nil {
			return err
		}
	}
	return harness.Poll(ctx, harness.PollInterval, func() (bool, error) {
		out, err := commandOutput(l.command(ctx, userHost, "$agent node list"))
		return strings.Count(out, fmt.Sprintf(" %s ", sheaf.NodeReady)) == l.nodes, err
	})
}

func (l *lan) home(host int) string { return fmt.Sprint(l.dir, "/", host) }

// enter prepares a command of root on a host.
func (l *lan) enter(ctx context.Context, host int, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", append([]string{"-n", "-t", fmt.Sprint(l.hosts[host].PID())}, args...)...)
}

// command prepares a script of a user without root on a host.
func (l *lan) command(ctx context.Context, host int, script string) *exec.Cmd {
	cmd := l.enter(ctx, host, "-S", fmt.Sprint(nobody), "-G", fmt.Sprint(nobody), "bash", "-o", "pipefail", "-ec", script)
	cmd.Dir, cmd.WaitDelay = filepath.Join(l.home(host), "work"), harness.Timeout
	cmd.Env = append(s3test.Env("http://"+bucketAddress()), "PATH=/usr/bin:/bin", "HOME="+l.home(host), "TMPDIR="+l.home(host)+"/tmp",
		"SHEAF_ADDR=http://"+hostAddress(serverHost)+":7610", "agent="+l.agent)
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
