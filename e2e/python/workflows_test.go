package python

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const snakefile = `
rule all:
    input: expand("parts/{n}", n=range(%d)), "sized", "broken"
rule part:
    output: "parts/{n}"
    resources: mem_mb=300
    shell: "echo {wildcards.n} >> ran; echo {wildcards.n} > {output}"
rule sized:
    output: "sized"
    threads: 2
    resources: mem_mb=400, gpus=1
    shell: "touch {output}"
rule broken:
    output: "broken"
    shell: "echo no such sample >&2; exit 7"
rule endless:
    output: "endless/{n}"
    shell: "echo $$ > pid; exec sleep 3600"
`

const gpuSpec = `cdiVersion: "0.6.0"
kind: nvidia.com/gpu
devices: [{name: "0", containerEdits: {deviceNodes: [{path: /dev/card, hostPath: /dev/null}]}}]
`

// workflow is a directory that an engine and a cluster share.
type workflow struct {
	*harness.Agent
	t   *testing.T
	dir string
}

func newWorkflow(t *testing.T) workflow {
	t.Parallel()
	dir := filepath.Join(harness.TempDir(t), "my project")
	harness.WriteFile(t, filepath.Join(dir, "cdi/gpu.yaml"), gpuSpec)
	client := harness.ClientBlock(`drivers = ["exec"]`, fmt.Sprintf("device_dirs = [%q]", dir+"/cdi"))
	return workflow{harness.StartAgent(t, harness.Config{Body: harness.ServerBlock() + client}), t, dir}
}

func (w workflow) start(argv ...string) *harness.Process {
	cmd := exec.Command("env", append([]string{"--default-signal"}, argv...)...) // the tests may have inherited ignored signals
	cmd.Dir = w.dir
	// With CI, Snakemake polls every second instead of every ten.
	cmd.Env = append(w.Env(), "PATH="+filepath.Dir(harness.Binary)+":/usr/bin:/bin", "HOME="+w.dir, "LANG=C.UTF-8", "CI=true")
	return harness.StartDaemon(w.t, cmd)
}

func (w workflow) snakemake(args ...string) *harness.Process {
	profile, err := filepath.Abs("../../packaging/snakemake")
	if err != nil {
		w.t.Fatal(err)
	}
	return w.start(append([]string{"snakemake", "--profile", profile, "--jobs", "8"}, args...)...)
}

// runs returns the runs whose name contains a word.
func (w workflow) runs(word string) []sheaf.RunStub {
	all, _, err := w.API.Runs(w.t.Context(), api.Read{Params: url.Values{"per_page": {"1000"}}})
	if err != nil {
		w.t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(r sheaf.RunStub) bool { return !strings.Contains(r.Name, word) })
}

// interrupt sends a signal once a task has written its PID, and checks that it cancels the n runs whose name contains a word.
func (w workflow) interrupt(p *harness.Process, signal syscall.Signal, word string, n int, ready func() bool) {
	var pid []byte
	harness.WaitFor(w.t, "the task runs", func() bool {
		pid, _ = os.ReadFile(filepath.Join(w.dir, "pid"))
		return len(pid) > 0 && ready() || !p.Running()
	})
	if err := syscall.Kill(p.PID(), signal); err != nil {
		w.t.Fatal(err)
	}
	harness.WaitFor(w.t, "the command and its task have exited", func() bool {
		_, err := os.Stat("/proc/" + strings.TrimSpace(string(pid)))
		return err != nil && !p.Running()
	})
	runs := w.runs(word)
	if len(runs) != n {
		w.t.Errorf("got %d runs, want %d", len(runs), n)
	}
	for _, r := range runs {
		if got := w.WaitRun(string(r.ID), "it has ended", harness.Finished).Status; got != sheaf.RunCancelled {
			w.t.Errorf("%s: got %s, want it cancelled", r.ID, got)
		}
	}
}

func TestSignalCancelsTheTask(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		t.Run(signal.String(), func(t *testing.T) {
			w := newWorkflow(t)
			p := w.start(harness.Binary, "run", "-on", "cluster", "-shared-fs", "--", "sh", "-c", "echo $$ > pid; exec sleep 3600")
			w.interrupt(p, signal, "", 1, func() bool { return true })
			if got := p.State().ExitCode(); got != 130 {
				t.Errorf("got exit code %d, want 130", got)
			}
		})
	}
}

// TestSnakemake runs a workflow in which one job fails, and then interrupts another.
func TestSnakemake(t *testing.T) {
	w, parts := newWorkflow(t), harness.Scale(2, 500)
	harness.WriteFile(t, filepath.Join(w.dir, "Snakefile"), fmt.Sprintf(snakefile, parts))
	p := w.snakemake("--keep-going")
	if !harness.EventuallyOrStalled(func() (string, bool) { return p.Log(), !p.Running() }) || p.State().ExitCode() != 1 {
		t.Fatal("got a stalled or successful workflow, want exit code 1")
	}
	ran := strings.Fields(harness.ReadFile(t, w.dir, "ran"))
	if slices.Sort(ran); len(ran) != parts || len(slices.Compact(ran)) != parts {
		t.Errorf("got the jobs %v, want each of %d once", ran, parts)
	}
	if want := fmt.Sprintf("%d of %d steps", parts+1, parts+3); !strings.Contains(p.Log(), want) {
		t.Errorf("got no %q in the log, want all jobs done but the broken one and the last", want)
	}

	var sized api.Run
	w.RunJSON(&sized, "job", "inspect", string(w.runs("sized")[0].ID))
	if r := sized.Job.Task.Resources; r.Cores != 2 || r.Memory != 400<<20 || len(r.Devices) != 1 || r.Devices[0].Count != 1 {
		t.Errorf("got %+v, want 2 cores, 400 MiB and a GPU", r)
	}
	broken := string(w.runs("broken")[0].ID)
	got := w.MustRun("job", "logs", "-stderr", broken+"/0")
	if !strings.Contains(got, "no such sample") || !strings.Contains(p.Log(), broken) {
		t.Errorf("got the log %q, want the rule's message, and the run's ID in Snakemake's log", got)
	}

	// Only some of these fit the node, so others are cancelled while they wait.
	p = w.snakemake("endless/1", "endless/2", "endless/3")
	w.interrupt(p, syscall.SIGINT, "endless", 3, func() bool { return strings.Count(p.Log(), "Submitted job") == 3 })
}
