package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestMoreThanTheDisksHold writes ten times what all disks hold to a bucket. With direct uploads, it counts the bytes on the other links.
func TestMoreThanTheDisksHold(t *testing.T) {
	needs.Require(t, needs.CheckRoot(), needs.CheckPrograms("nft", "sshd"))
	const disk, size = 8 << 20, 1 << 19
	agent := os.Getenv("SHEAF_TEST_AGENT")
	if agent == "" {
		agent = filepath.Join(t.TempDir(), "agent")
		if err := harness.Build(agent, harness.Module); err != nil {
			t.Fatal(err)
		}
	}
	onCluster := func(o bucketOutputs, _ *lan) lanWork { return o.command("-on cluster") }
	for _, tt := range []struct {
		name     string
		disks    int // that the outputs may use
		start    func(*lan, context.Context) error
		work     func(bucketOutputs, *lan) lanWork
		isDirect bool
	}{
		{"local", 1, (*lan).startCluster, func(o bucketOutputs, _ *lan) lanWork { return o.command("") }, false},
		{"ssh", 3, (*lan).startSSH, func(o bucketOutputs, l *lan) lanWork { return o.command(l.onSSH()) }, false},
		{"cluster", 3, (*lan).startCluster, onCluster, false},
		{"pool", 4, (*lan).startPool, onCluster, false},
		{"ssh, direct", 3, (*lan).startSSH, func(o bucketOutputs, l *lan) lanWork { return o.command("-direct " + l.onSSH()) }, true},
		{"job on lasting clients", 2, (*lan).startCluster, func(o bucketOutputs, _ *lan) lanWork { return o.job() }, true},
		{"job on a pool", 3, (*lan).startPool, func(o bucketOutputs, _ *lan) lanWork { return o.job() }, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
			defer cancel()
			s := shellBench{&bench{binary: agent}, harness.TempDir(t)}
			if err := errors.Join(os.Chown(s.dir, nobody, nobody), exec.Command("install", agent, s.dir+"/agent").Run()); err != nil {
				t.Fatal(err)
			}
			l, err := s.startLANWith(ctx, "agent", lanOptions{nodes: 2, disk: disk, start: tt.start})
			if err != nil {
				t.Fatal(err)
			}
			defer l.stop()
			o := bucketOutputs{"out", 10 * tt.disks * disk / size, size}
			got, err := l.measure(ctx, tt.work(o, l))
			if err != nil {
				for _, p := range l.daemons {
					t.Log(p.Tail())
				}
				t.Fatal(err)
			}
			if t.Logf("%.2f %% relayed", o.relayed(got)); tt.isDirect && o.relayed(got) >= relayedTarget {
				t.Errorf("got %.1f %% of the outputs on the link of the user or the server, want under %d", o.relayed(got), relayedTarget)
			}
		})
	}
}
