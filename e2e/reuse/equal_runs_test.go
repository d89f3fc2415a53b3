package reuse

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// gatedRows logs each task in the directory %[1]s. The slow ones wait there for the file "gate", which reuse must not compare.
const gatedRows = `
variable "memory" { default = "64MiB" }
variable "last" { default = "slow2" }

job "first" {
  reuse = true
  parameter "tag" { default = "x" }
  split { rows = [for n in ["fast", "slow1", var.last] : { name = n }] }
  resources { memory = var.memory }
  shell = "echo ${row.name} >> $DIR/log; [ ${row.name} = fast ] || until [ -e $DIR/gate ]; do sleep 0.05; done; echo > out/${row.name}"
  task "first" {
    trace = false
    env   = { DIR = %[1]q }
  }
  output "out" {}
}
`

// gatedFollower does the same with the file "second-gate".
const gatedFollower = `
job "second" {
  reuse = true
  input "in" { source = "job://first/out" }
  shell = "echo second >> $DIR/log; until [ -e $DIR/second-gate ]; do sleep 0.05; done; ls in"
  task "second" {
    trace = false
    env   = { DIR = %[1]q }
  }
}
`

// repeatedCommand is a jobspec whose first command was interrupted while its slow tasks ran.
type repeatedCommand struct {
	*harness.Agent
	dir, file string
}

func interruptFirstCommand(t *testing.T, spec string) repeatedCommand {
	c := repeatedCommand{Agent: harness.StartDev(t), dir: harness.TempDir(t)}
	c.file = jobspec(t, fmt.Sprintf(spec, c.dir))
	write(t, filepath.Join(c.dir, "log"), "")
	first := c.start()
	harness.WaitFor(t, "all tasks have started", func() bool { return len(c.tasks()) == 3 })
	c.interrupt(first)
	return c
}

func (c repeatedCommand) start(flags ...string) *harness.Process {
	cmd := exec.Command(harness.Binary, append([]string{"job", "run", c.file}, flags...)...)
	cmd.Env = append(os.Environ(), c.Env()...)
	return harness.StartDaemon(c.T, cmd)
}

// startWaiting starts a command, and returns once that waits for a run.
func (c repeatedCommand) startWaiting() *harness.Process {
	c.T.Helper()
	p := c.start()
	harness.WaitFor(c.T, "the command waits or runs tasks", func() bool { return awaitsRun(p, "first") || len(c.tasks()) > 3 })
	c.wantTasks("fast slow1 slow2")
	return p
}

func awaitsRun(p *harness.Process, job string) bool {
	return strings.Contains(p.Log(), "waiting for "+job+"-")
}

func (c repeatedCommand) interrupt(p *harness.Process) {
	c.T.Helper()
	process, _ := os.FindProcess(p.PID()) // it never fails on Unix
	if err := process.Signal(os.Interrupt); err != nil {
		c.T.Fatal(err)
	}
	c.wantExit(p, 130)
}

func (c repeatedCommand) wantExit(p *harness.Process, want int) {
	c.T.Helper()
	harness.WaitFor(c.T, "the command has ended", func() bool { return !p.Running() })
	if got := p.State().ExitCode(); got != want {
		c.T.Fatalf("got exit code %d, want %d\n%s", got, want, p.Log())
	}
}

func (c repeatedCommand) tasks() []string {
	return slices.Sorted(slices.Values(strings.Fields(read(c.T, c.dir, "log"))))
}

func (c repeatedCommand) wantTasks(want string) {
	c.T.Helper()
	if got := strings.Join(c.tasks(), " "); got != want {
		c.T.Fatalf("got the tasks %q, want %q", got, want)
	}
}

func (c repeatedCommand) wantRuns(when string, want int) {
	c.T.Helper()
	if got := len(strings.Fields(c.MustRun("job", "list", "-q"))); got != want {
		c.T.Fatalf("%s: got %d runs, want %d", when, got, want)
	}
}

// TestRepeatedCommandWaits: after Ctrl-C, the same command started an equal run beside the first, and repeated the unfinished items.
func TestRepeatedCommandWaits(t *testing.T) {
	t.Parallel()
	c := interruptFirstCommand(t, gatedRows)
	c.interrupt(c.startWaiting())
	c.wantExit(c.start("-timeout", "200ms"), 124)
	c.wantRuns("after the waits were ended", 1)

	last := c.startWaiting()
	write(t, filepath.Join(c.dir, "gate"), "")
	c.wantExit(last, 0)
	c.wantTasks("fast slow1 slow2")
	c.wantRuns("after the wait", 2)
}

func TestOtherCommandsDoNotWait(t *testing.T) {
	t.Parallel()
	c := interruptFirstCommand(t, gatedRows)
	for i, flags := range [][]string{{"-var", "memory=96MiB"}, {"-var", "last=slow3"}, {"-param", "tag=y"}, {"-rerun"}} {
		c.wantExit(c.start(append(flags, "-timeout", "200ms")...), 124)
		c.wantRuns(fmt.Sprint("with ", flags), i+2)
	}
	c.wantExit(c.start("-detach"), 0)
	c.wantRuns("with -detach", 6)
}

// TestRepeatedPipelineWaits: the second job of the first command starts only while the repeated one waits.
func TestRepeatedPipelineWaits(t *testing.T) {
	t.Parallel()
	c := interruptFirstCommand(t, gatedRows+gatedFollower)
	again := c.startWaiting()
	write(t, filepath.Join(c.dir, "gate"), "")
	harness.WaitFor(t, "the command waits for the second job", func() bool { return awaitsRun(again, "second") || len(c.tasks()) > 4 })
	write(t, filepath.Join(c.dir, "second-gate"), "")
	c.wantExit(again, 0)
	c.wantTasks("fast second slow1 slow2")
}
