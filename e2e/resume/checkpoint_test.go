package resume

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestCheckpoints: after Ctrl-C a task may take its time to save, and -resume continues from that, also under another partition's number.
// An absolute link in it stays valid. After a change of the code or of its item, it starts from nothing.
func TestCheckpoints(t *testing.T) {
	t.Parallel()
	const task = `state=$SHEAF_CHECKPOINT_DIR/link; [ -L $state ] || ln -s $SHEAF_CHECKPOINT_DIR/state $state; printf %s "$1" >> $state
trap 'sleep 2.2; printf s >> $state; exit 0' TERM
if [ "$1" = "$_BLOCK" ]; then touch ../blocked; while :; do sleep 0.05; done; fi
[ "$1" != "$_FAIL" ] && cat $state && echo
`
	const line = `agent run -sweep x=a,b -j 1 -checkpoint -resume -- sh task.sh {x}`
	p := newProject(t, map[string]string{"task.sh": task})
	expect := func(want string, warns bool) {
		t.Helper()
		got := p.mustRun(line)
		if got.Stdout != want || strings.Contains(got.Stderr, "outputs may be incomplete: 1 task, such as") != warns {
			t.Errorf("got %q and %q, want %q; want a warning: %v", got.Stdout, got.Stderr, want, warns)
		}
	}
	cmd := p.command(line, "_BLOCK=b")
	process, err := harness.StartProcess(cmd, filepath.Join(p.root, "log"))
	p.check(err)
	defer process.Kill()
	harness.WaitFor(t, "the task blocks", func() bool {
		_, err := os.Stat(filepath.Join(p.root, "blocked"))
		return err == nil || !process.Running()
	})
	p.check(cmd.Process.Signal(syscall.SIGINT))
	harness.WaitFor(t, "the command exits", func() bool { return !process.Running() })
	checkSignaled(t, process, syscall.SIGINT)
	expect("a\nbsb\n", true)
	expect("a\nbsb\n", true) // from the journal

	p.write("task.sh", task+"# changed\n")
	p.mustRun("exits 3 "+line, "_FAIL=a")
	p.write("task.sh", task+"# changed again\n")
	expect("a\nb\n", false)

	const files = `agent run 'in/*' -checkpoint -resume -- 's=$SHEAF_CHECKPOINT_DIR/s; cat {} >> $s; ! printenv _FAIL && cat $s'`
	p.write("in/changed", "old ")
	p.write("in/same", "same ")
	p.mustRun("exits 3 "+files, "_FAIL=1")
	p.write("in/changed", "newer ")
	if got, want := p.mustRun(files).Stdout, "newer same same "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestCheckpointsAndSettings: a checkpoint outlasts the change of an unrelated file, but not a new value of -env NAME.
func TestCheckpointsAndSettings(t *testing.T) {
	t.Parallel()
	const line = `agent run a.in -env V -checkpoint -resume -- ` +
		`'s=$SHEAF_CHECKPOINT_DIR/s; echo $V >> $s; cat $s {}; [ -z $(printenv _FAIL || true) ]'`
	p := newProject(t, map[string]string{"a.in": "", "params.cfg": "old"})
	p.mustRun("exits 3 "+line, "V=1", "_FAIL=1")
	p.write("params.cfg", "newer")
	if got := p.mustRun("exits 3 "+line, "V=1", "_FAIL=1"); got.Stdout != "1\n1\n" || strings.Contains(got.Stderr, "warning") {
		t.Errorf("got %q and %q, want a task that continues, and no warning", got.Stdout, got.Stderr)
	}
	for _, value := range []string{"2", "3"} {
		if got := p.mustRun(line, "V="+value); got.Stdout != value+"\n" ||
			strings.Contains(got.Stderr, "discarded the checkpoints") != (value == "2") {
			t.Errorf("V=%s: got %q and %q, want a new start, and a note if there was a checkpoint", value, got.Stdout, got.Stderr)
		}
	}
}

// TestCheckpointsAndDerivedFiles: an edit of a file that the command derives from an item discards the checkpoint, and a log does not.
func TestCheckpointsAndDerivedFiles(t *testing.T) {
	t.Parallel()
	const line = `agent run '*.in' -checkpoint -resume -- ` +
		`'s=$SHEAF_CHECKPOINT_DIR/s; cat {.}.conf >> $s; echo >> {.}.log; [ -z "$(printenv _FAIL)" ] && cat $s'`
	p := newProject(t, map[string]string{"a.in": "", "a.conf": "old ", "b.in": "", "b.conf": "same ", "b.log": ""})
	p.mustRun("exits 3 "+line, "_FAIL=1")
	p.write("a.conf", "newer ")
	if got, want := p.mustRun(line).Stdout, "newer same same "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := p.mustRun(`exits 3 agent run a.in -checkpoint -retries 1 -- false`).Stderr; strings.Contains(got, "continued") {
		t.Errorf("got %q, want no mention of a checkpoint that was never saved", got)
	}
}
