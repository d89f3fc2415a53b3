package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

const (
	sshTasks = 10_000
	// sshPeerTasks is enough for the rate of GNU parallel, which logs in for each task.
	sshPeerTasks = 300
	sshTarget    = 10

	sshDatabaseBytes = 1 << 30
)

// ssh measures programs that do nothing on two hosts with real SSH servers, from the start of the command to its exit.
func (b *bench) ssh(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	network, err := s.startHosts(ctx, 2)
	if err != nil {
		return err
	}
	defer network.Stop()
	rate := func(n int, line string) (float64, error) {
		cmd := s.command(ctx, fmt.Sprintf("PATH=$HOME/hosts/bin:$PATH; mkdir -p empty; cd empty; seq %d | %s", n, line))
		network.Enter(cmd)
		cost, err := measureCommand(cmd)
		return float64(n) / cost.wall.Seconds(), err
	}
	var rates [4]float64
	const ours = "../agent run -on ssh:h1,h2 -- true {}" // without a placeholder it would run once
	n, peer := b.scaled(sshTasks), b.scaled(sshPeerTasks)
	for i, c := range []struct {
		n    int
		line string
	}{{1, ours}, {1, ours}, {n, ours}, {peer, "parallel --sshlogin h1,h2 true"}} {
		if rates[i], err = rate(c.n, c.line); err != nil {
			return err
		}
	}
	b.add(Figure{Key: "ssh", Name: fmt.Sprintf("%d no-op tasks with -on ssh", n), Value: rates[2] / rates[3], Unit: "x", Target: sshTarget,
		Limit: 1, LimitName: "parallel --sshlogin",
		Detail: fmt.Sprintf("%.0f/s, GNU parallel %.1f/s on %d tasks; one task takes %.2f s, and %.2f s when the agent is copied", rates[2],
			rates[3], peer, 1/rates[1], 1/rates[0])})
	return s.hostCache(ctx, network)
}

// startHosts starts SSH hosts without a banner, which GNU parallel and rsync cannot skip.
func (s shellBench) startHosts(ctx context.Context, count int) (*sshtest.Network, error) {
	dir := filepath.Join(s.dir, "hosts")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, fmt.Errorf("create a directory: %w", err)
	}
	return sshtest.Start(ctx, dir, slices.Repeat([]string{"echo return > home/.bashrc"}, count))
}

// hostCache measures what a second command with the same large file sends to a host, by the counter of the network interface.
func (s shellBench) hostCache(ctx context.Context, network *sshtest.Network) error {
	cmd := s.command(ctx, fmt.Sprintf(`set -e; PATH=$HOME/hosts/bin:$PATH; mkdir cached; cd cached; head -c %d /dev/urandom > db
		search() { ../agent run -on ssh:h1 -host-cache cache -with db -- test -s db; }
		sent() { awk '$1 == "h1:" { printf "%%.0f\n", $10 }' /proc/net/dev; }
		search; sent; search; sent`, s.scaled(sshDatabaseBytes)))
	network.Enter(cmd)
	var stderr strings.Builder // a slow upload shows its progress there
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	var before, after float64
	if err == nil {
		_, err = fmt.Sscan(string(out), &before, &after)
	}
	if err != nil {
		return fmt.Errorf("-host-cache: %w: %s", err, tail(stderr.String()))
	}
	s.add(Figure{Key: "ssh.cache", Name: "-host-cache: sent by a second command with a database of 1 GiB", Value: (after - before) / 1e6,
		Unit: "MB", Target: 1, AtMost: true})
	return nil
}
