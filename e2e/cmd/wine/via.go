package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

// viaTool has no permission to execute on Windows. The last item waits for the file ~/go.
const viaTool = `#!/bin/sh
echo $1 >> ~/ran; tee $2 < $1
until [ $1 != in/3 -o -e ~/go ]; do sleep 0.1; done
`

// via runs commands on a host with a real sshd. The first loses its connection, is suspended, and is killed.
func (w windows) via(ctx context.Context, agent string) error {
	dir, err := os.MkdirTemp("", "sheaf-wine-hosts-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := errors.Join(os.Chmod(dir, 0o755), w.build(ctx, "ssh"), os.Symlink(agent, filepath.Join(w.dir,
		"agent-linux-amd64"))); err != nil {
		return err
	}
	network, err := sshtest.Start(ctx, dir, []string{""})
	if err != nil {
		return err
	}
	defer network.Stop()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	cut := network.Relay(l, 0)
	w.env = append(w.env, "WINEPATH=Z:"+strings.ReplaceAll(w.dir, "/", `\`), "SSH_KEYS="+dir, "SSH_ADDRESS="+l.Addr().String())
	w.dir = filepath.Join(w.dir, "study")
	home := filepath.Join(network.Hosts[0].Dir, "home")
	write := func(name, content string) error {
		return os.WriteFile(filepath.Join(w.dir, name), []byte(content), 0o600)
	}
	if err := errors.Join(os.MkdirAll(filepath.Join(w.dir, "in"), 0o700), write("tool", viaTool), write("in/1", "one\n"),
		write("in/2", "two\n"), write("in/3", "three\n")); err != nil {
		return err
	}
	args := []string{"run", "-via", "h1", "-resume", "-j1", "-ignore", home + "/go", `in\*`, "-o", `out\deep`, "--", "./tool", "{}",
		"{out}"}
	if err := w.interrupt(ctx, args, cut, home); err != nil {
		return err
	}
	err = errors.Join(os.WriteFile(filepath.Join(home, "go"), nil, 0o600),
		w.expect(ctx, step{args, 0, "one\ntwo\nthree\n"}),
		write("in/2", "again\n"),
		w.expect(ctx, step{args, 0, "2 of 3 items done"}),
		w.expect(ctx, step{[]string{"job", "status", "-via", "h1", "."}, 0, "succeeded"}),
		w.expect(ctx, step{[]string{"run", "-via", "h1", "--", `touch aux a:b dot. '..\up' Twin twin`}, 1,
			`"..\\up", "a:b", "aux" and 2 more`}),
		w.expect(ctx, step{[]string{"run", "in/1", "--", "cat"}, 2, "agent run -via HOST in/1 -- cat"}))
	ran, _ := os.ReadFile(filepath.Join(home, "ran")) // a missing file differs too
	if want := "in/1\nin/2\nin/3\nin/2\n"; string(ran) != want {
		err = errors.Join(err, fmt.Errorf("got the tasks %q, want %q", ran, want))
	}
	return errors.Join(err, w.expectFiles(map[string]string{"out/deep/1": "one\n", "out/deep/2": "again\n", "out/deep/3": "three\n"}))
}

// interrupt starts a command, and waits after each interruption until it fetches a file again. Then it kills the command.
func (w windows) interrupt(ctx context.Context, args []string, cut func(), home string) error {
	cmd := exec.CommandContext(ctx, "wine", append([]string{w.program}, args...)...)
	cmd.Dir, cmd.Env = w.dir, w.env
	p, err := harness.StartProcess(cmd, filepath.Join(filepath.Dir(w.dir), "via.log"))
	if err != nil {
		return err
	}
	defer p.Kill()
	arrives := func(name string) bool {
		return harness.Eventually(harness.Timeout, func() bool {
			_, err := os.Stat(filepath.Join(w.dir, "out/deep", name))
			return err == nil || !p.Running()
		}) && p.Running()
	}
	if !arrives("2") {
		return fmt.Errorf("got no output with -via: %s", p.Log())
	}
	mirrors, _ := filepath.Glob(filepath.Join(home, "sheaf/study-*")) // it is valid
	err = cmd.Process.Signal(syscall.SIGSTOP)
	cut()
	err = errors.Join(err, os.WriteFile(filepath.Join(mirrors[0], "out/deep/late"), nil, 0o644), cmd.Process.Signal(syscall.SIGCONT))
	if err != nil || !arrives("late") || strings.Count(p.Log(), "one\n") != 1 {
		return errors.Join(err, fmt.Errorf("got no file, or repeated output, after a new login: %s", p.Log()))
	}
	return nil
}
