//go:build vm

package nfs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
	"github.com/sheaf-run/agent/e2e/rig/strictshell"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// commandTimeout allows for emulation on a busy host.
const commandTimeout = 2 * harness.Timeout

func TestMain(m *testing.M) { harness.Suite{Root: true}.Main(m) }

// site is a user whose home, with the working directory, is shared. $LOCAL is a directory on the local disk.
type site struct {
	testing.TB
	share            Share
	home, dir, local string
	env              []string
}

func newSite(t testing.TB, share Share) *site {
	root := harness.TempDir(t)
	s := &site{TB: t, share: share, home: root + "/home", dir: root + "/home/work", local: root + "/.cache"} // traces omit caches
	share.Mount(t, s.home)
	Server.Root(t, "install -d -o %d -g %[1]d %s %s/{,%s,%s}", sshtest.User, s.dir, s.local, A, B)
	harness.WriteFile(t, s.local+"/block", `cd "${0%/*}"; echo >>blocked; until [ -e released ]; do sleep 1; done`)
	s.env = []string{"PATH=" + harness.Dir + ":/usr/bin:/usr/sbin", "HOME=" + s.home, "LOCAL=" + s.local, "SHEAF_ENGINE=none"}
	return s
}

func each(t *testing.T, shares []Share, test func(*site)) {
	for _, share := range shares {
		t.Run(share.Name, func(t *testing.T) { test(newSite(t, share)) })
	}
}

// command is a script of [strictshell]. In it, BLOCK is a command that waits for release.
type command struct {
	*harness.Process
	s     *site
	shell *strictshell.Shell
}

func (s *site) launch(m Machine, prepare func(*strictshell.Shell, string) string, script string) command {
	shell := strictshell.New(s, harness.TempDir(s), "agent")
	path := harness.TempDir(s) + "/script"
	harness.WriteFile(s, path, prepare(shell, strings.ReplaceAll(script, "BLOCK", "sh "+s.local+"/block")))
	cmd := exec.Command("bash", path)
	cmd.Dir, cmd.Env = s.dir, append([]string{"TMPDIR=" + filepath.Join(s.local, string(m))}, s.env...)
	m.Enter(cmd, sshtest.User)
	return command{harness.StartDaemon(s, cmd), s, shell}
}

// start starts a script that ends with its only agent command, and returns when a task has reached BLOCK.
func (s *site) start(m Machine, script string) command {
	s.Helper()
	before, c := s.read("../../.cache/blocked"), s.launch(m, (*strictshell.Shell).Exec, script)
	harness.WaitFor(s, "a task blocks", func() bool { return !c.Running() || s.read("../../.cache/blocked") != before })
	if !c.Running() {
		s.Fatalf("got %s, want a blocked task", c.State())
	}
	return c
}

func (s *site) release() { harness.WriteFile(s, s.local+"/released", "") }

// wait requires success, and these parts in the output.
func (c command) wait(parts ...string) string {
	c.s.Helper()
	select {
	case <-c.Exited():
	case <-time.After(commandTimeout):
		inconclusive.Fatalf(c.s, "got a command that runs for over %s, want it to exit", commandTimeout)
	}
	if err := c.shell.Check(); err != nil || !c.State().Success() {
		c.s.Fatalf("got %s, want success: %v", c.State(), err)
	}
	for _, part := range parts {
		if !strings.Contains(c.Log(), part) {
			c.s.Errorf("got %q, want %q in it", c.Log(), part)
		}
	}
	return c.Log()
}

func (s *site) run(m Machine, script string, parts ...string) string {
	s.Helper()
	return s.launch(m, (*strictshell.Shell).Script, script).wait(parts...)
}

// read concatenates the files that match a glob, as the server has them.
func (s *site) read(glob string) (all string) {
	paths, _ := filepath.Glob(filepath.Join(s.dir, glob))
	for _, path := range paths {
		content, _ := os.ReadFile(path)
		all += string(content)
	}
	return all
}

// want compares the words of those files.
func (s *site) want(glob, words string) {
	s.Helper()
	if got := strings.Join(strings.Fields(s.read(glob)), " "); got != words {
		s.Errorf("%s: got %.200q, want %q", glob, got, words)
	}
}

// limitQuota leaves the user so much space on the share.
func (s *site) limitQuota(kib int) (lift func()) {
	Server.Root(s, `sync -f /export; used=$(repquota -n /export | awk '$1 == "#%d" { print $3 }')
		setquota %[1]d 0 $((used + %d)) 0 0 /export`, sshtest.User, kib)
	lift = func() { Server.Root(s, "setquota %d 0 0 0 0 /export", sshtest.User) }
	s.Cleanup(lift)
	return lift
}
