package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

const (
	viaRoundTrip      = 20 * time.Millisecond
	viaTransferTarget = 0.8
	// viaItems is how many of the small files are items of the resumed command.
	viaItems  = "0/*"
	viaResume = `-q -resume "` + viaItems + `" -o out -- cp {} {out}`
)

// via compares -via with what people do by hand, through a real SSH server.
func (b *bench) via(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	network, err := s.startHosts(ctx, 1)
	if err != nil {
		return err
	}
	defer network.Stop()
	stop, err := network.AddDistantHost(viaRoundTrip)
	if err != nil {
		return err
	}
	defer stop()
	v := viaBench{s, network}
	if err := v.firstTransfer(ctx, "via.large", "-via: first transfer of 1 GiB", 1, b.scaled(uploadMiB)<<20); err != nil {
		return err
	}
	if err := v.firstTransfer(ctx, "via.small", "-via: first transfer of 20,000 small files", b.scaled(uploadFiles),
		uploadFileSize); err != nil {
		return err
	}
	return v.resume(ctx)
}

type viaBench struct {
	shellBench
	network *sshtest.Network
}

// inTree returns a command of the user in the directory that travels.
func (v viaBench) inTree(ctx context.Context, line string) *exec.Cmd {
	cmd := v.command(ctx, "set -e; PATH=$HOME/hosts/bin:$PATH; cd tree; "+line)
	v.network.Enter(cmd)
	return cmd
}

func (v viaBench) firstTransfer(ctx context.Context, key, name string, files, size int) error {
	tree := filepath.Join(v.dir, "tree")
	if err := writeRandomTree(tree, files, size); err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "chown", "-R", fmt.Sprint(sshtest.User), tree).CombinedOutput(); err != nil {
		return fmt.Errorf("hand over the files: %w: %s", err, out)
	}
	ratio, detail, err := comparePairs(uploadRounds, func(int) (own, peer *exec.Cmd, err error) {
		// The host keeps the agent, and the last run has ended.
		_, err = measureCommand(v.inTree(ctx, "../agent job attach -via far . &> /dev/null || :; ssh -n h1 rm -rf sheaf copy"))
		return v.inTree(ctx, "../agent run -via far -detach -- true"), v.inTree(ctx, "rsync -a . far:copy"), err
	})
	if err == nil {
		v.add(Figure{Key: key, Name: name, Value: 1 / ratio, Unit: "x", Target: viaTransferTarget, Limit: 1, LimitName: "rsync -a",
			Detail: detail})
	}
	return err
}

func (v viaBench) resume(ctx context.Context) error {
	own := "../agent run -via far " + viaResume
	peer := "rsync -a . far:copy; ssh -n far 'cd copy; ../.cache/sheaf/agents/* run " + viaResume + "'; rsync -a far:copy/ ."
	if _, err := measureCommand(v.inTree(ctx, own+"; "+peer+"; "+own)); err != nil {
		return err
	}
	ratio, detail, err := comparePairs(uploadRounds, func(int) (_, _ *exec.Cmd, _ error) {
		return v.inTree(ctx, own), v.inTree(ctx, peer), nil
	})
	if err == nil {
		v.add(Figure{Key: "via.resume", Name: "-via: an unchanged -resume, in times rsync, ssh and rsync", Value: ratio, Unit: "x",
			Target: 1,
			AtMost: true, Detail: detail})
	}
	return err
}
