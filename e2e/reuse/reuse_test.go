package reuse

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// reuseJob concatenates the files of each partition to one file, named after the first. Tasks whose first file sorts
// after `upTo` wait for the gate.
func reuseJob(inputDir, gate, lastUngated string) string {
	return fmt.Sprintf(`
job "sums" {
  reuse = true
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  split {
    glob       = "/*"
    batch_size = 100
    stable     = true
  }
  task "join" {
    driver = "exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "cd $SHEAF_INPUT_IN; set -- *; echo $1 $#; until [ $1 '<' %s ] || [ -e %s ]; do sleep 0.05; done; `+
		`cat \"$@\" > $SHEAF_OUTPUT_OUT/$1"]
    }
  }
  output "out" {
    path = "/out"
  }
}
`, inputDir, lastUngated, gate)
}

// TestReuse: of 10,000 files, one is added, one changes and one is removed, and only the partitions concerned run. The
// result is the same as without reuse, byte for byte. Outputs of a cancelled run are reused, too.
func TestReuse(t *testing.T) {
	t.Parallel()
	harness.EachUser(t, testReuse)
}

func testReuse(t *testing.T, u harness.User) {
	a := u.Adopt(harness.NewDev(t))
	a.Start()
	inputDir, gate := harness.TempDir(t), filepath.Join(harness.TempDir(t), "gate")
	for i := range 10_000 {
		write(t, filepath.Join(inputDir, fmt.Sprintf("%05d", i)), fmt.Sprintf("file %d\n", i))
	}
	spec := jobspec(t, reuseJob(inputDir, gate, "03000"))

	a.MustRun("job", "run", "-detach", "-id", "half", spec)
	a.WaitRun("half", "the ungated partitions are done", func(s sheaf.RunSummary) bool { return s.Partitions.Succeeded >= 20 })
	a.MustRun("job", "stop", "half")
	write(t, gate, "")
	done := a.Status("half").Partitions.Succeeded

	run := func(id string, args ...string) (result map[string]string, p sheaf.PartitionCounts) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "result")
		a.MustRun(append([]string{"job", "run", "-id", id, "-o", dir, spec}, args...)...)
		result = map[string]string{"stdout": read(t, dir, "stdout")}
		for path, content := range jobtest.ReadTree(t, filepath.Join(dir, "outputs")) {
			rel, err := filepath.Rel(dir, path)
			if err != nil {
				t.Fatal(err)
			}
			result[rel] = content
		}
		return result, a.Status(id).Partitions
	}
	first, p := run("first")
	if p.Reused < done || p.Reused+p.Succeeded != p.Total || p.Total < 80 {
		t.Errorf("after a cancelled run with %d commits: got %+v, want those reused", done, p)
	}
	rerun, p := run("anew", "-rerun")
	if p.Succeeded != p.Total {
		t.Errorf("-rerun: got %+v, want nothing reused", p)
	}
	if diff := jobtest.DiffTrees(rerun, first); diff != "" {
		t.Errorf("the result differs from a rerun:\n%s", diff)
	}

	if err := os.Remove(filepath.Join(inputDir, "02500")); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(inputDir, "05000"), "this one has changed\n")
	write(t, filepath.Join(inputDir, "07500a"), "this one is new\n")
	if got := a.MustRun("job", "plan", "-diff", spec); !strings.Contains(got, "new: /in/07500a") ||
		!strings.Contains(got, "changed: /in/05000") || !strings.Contains(got, "reused from run anew") {
		t.Errorf("got plan\n%s\nwant the new and changed files and the reused run", got)
	}
	second, p := run("second")
	if p.Succeeded < 1 || p.Succeeded > 6 || p.Reused+p.Succeeded != p.Total {
		t.Errorf("one file added, changed and removed: got %+v, want 1 to 6 partitions run", p)
	}
	rerun, _ = run("anew2", "-rerun")
	if diff := jobtest.DiffTrees(rerun, second); diff != "" {
		t.Errorf("after the changes, the result differs from a rerun:\n%s", diff)
	}
	if diff := jobtest.DiffTrees(first, second); strings.Count(diff, "\n") > 8 || diff == "" {
		t.Errorf("got differences\n%s\nwant 1 to 8", diff)
	}

	third, p := run("third")
	if p.Reused != p.Total {
		t.Errorf("no changes: got %+v, want all reused", p)
	}
	if diff := jobtest.DiffTrees(second, third); diff != "" {
		t.Errorf("no changes: got differences\n%s", diff)
	}
	// It reuses the latest outputs, including the modification times of their files.
	if a.Status("third").ResultSHA == "" || a.Status("third").ResultSHA != a.Status("anew2").ResultSHA {
		t.Errorf("no changes: got result digests %q and %q, want the same", a.Status("anew2").ResultSHA, a.Status("third").ResultSHA)
	}
	for _, x := range a.Partitions("third") {
		if x.MadeBy == nil || x.MadeBy.Run == "second" && x.MadeBy.Partition != x.Index || x.State != sheaf.PartitionReused ||
			x.Node == "" {
			t.Fatalf("partition %d: got %+v with producer %+v, want it reused", x.Index, x, x.MadeBy)
		}
	}
	if got := a.MustRun("partition", "status", "third/0"); !strings.Contains(got, "reused because") {
		t.Errorf("got\n%s\nwant the reason for the reuse", got)
	}
	line, _, _ := strings.Cut(third["stdout"], "\n")
	if got := a.MustRun("job", "logs", "-partition", "0", "third"); line == "" || !strings.Contains(got, line) {
		t.Errorf("reused partition: got log %q, want its producer's", got)
	}
	// A run whose outputs are reused cannot be deleted.
	producer := string(a.Partitions("third")[0].MadeBy.Run)
	if r := a.Run("job", "delete", producer); r.Code == 0 || !strings.Contains(r.Stderr, "taken over") {
		t.Errorf("delete a reused run: got exit code %d, want a failure and the expected message\n%s", r.Code, r.Stderr)
	}
}

// TestReuseOverNodes: outputs on two nodes are reused and published again without running anything. When one of the
// nodes is gone, only its partitions run again, and the publication is the same.
func TestReuseOverNodes(t *testing.T) {
	t.Parallel()
	const partitions, batch = 20, 2
	f := jobtest.StartFleet(t, 2)
	want := map[string]string{}
	for i := range partitions * batch {
		name, content := fmt.Sprintf("%02d", i), fmt.Sprintf("file %d\n", i)
		write(t, filepath.Join(f.Shared, "files", name), content)
		want[name] = jobtest.SHA256Hex(content)
	}
	job := func(id string) (spec, to string) {
		to = filepath.Join(f.Shared, "published-"+id)
		return jobspec(t, fmt.Sprintf(`
job "over" {
  copies  = 1
  reuse   = true
  backups = false
  input "in" {
    source = "file://%s/files"
    mount  = "/in"
  }
  split {
    glob       = "/*"
    batch_size = %d
  }
  task "copy" {
    driver = "exec"
    trace  = false # the gate appears during the first run
    env    = { GATE = %q }
    config {
      command = "/bin/sh"
      args    = ["-c", "until [ -e $GATE ]; do sleep 0.05; done; cp $SHEAF_INPUT_IN/* $SHEAF_OUTPUT_OUT/"]
    }
  }
  output "out" {
    path = "/out"
  }
  publish {
    to = "file://%s"
  }
}
`, f.Shared, batch, f.Gate(), to)), to
	}
	spec, to := job("first")
	f.Server.MustRun("job", "run", "-detach", "-id", "first", spec)
	harness.WaitFor(t, "both nodes have some of it", func() bool {
		return len(f.PartitionsOn("first", "w0")) > 0 && len(f.PartitionsOn("first", "w1")) > 0
	})
	write(t, f.Gate(), "")
	f.Server.MustRun("job", "wait", "first")
	jobtest.CheckPublished(t, to, "first", want)

	again := func(id string, running int) {
		t.Helper()
		spec, to := job(id)
		f.Server.MustRun("job", "run", "-id", id, spec)
		if p := f.Server.Status(id).Partitions; p.Total != partitions || p.Succeeded != running || p.Reused != partitions-running {
			t.Errorf("%s: got %+v, want %d run and the rest reused", id, p, running)
		}
		jobtest.CheckPublished(t, to, id, want)
	}
	again("second", 0)
	lost := len(f.PartitionsOn("first", "w0"))
	f.Clients[0].Kill()
	harness.WaitFor(t, "the node is down", func() bool { return f.Node("w0").Status == sheaf.NodeDown })
	again("third", lost)
	again("fourth", 0)
}

// TestReuseOfCounts: without a split, partitions are just numbers, and each reads all inputs.
func TestReuseOfCounts(t *testing.T) {
	t.Parallel()
	harness.EachUser(t, testReuseOfCounts)
}

func testReuseOfCounts(t *testing.T, u harness.User) {
	a := u.Adopt(harness.NewDev(t))
	a.Start()
	inputDir := harness.TempDir(t)
	write(t, filepath.Join(inputDir, "word"), "one\n")
	executionLog := filepath.Join(u.TempDir(t), "said")
	job := func(count int, inputs string) string {
		return jobspec(t, jobtest.ShellJob("counted", count, `echo $SHEAF_PARTITION_INDEX >> `+executionLog+`
[ $SHEAF_PARTITION_INDEX != 2 ] || [ -e `+executionLog+`.may ] || exit 1
echo "$SHEAF_PARTITION_INDEX of $SHEAF_PARTITION_COUNT $(cat ${SHEAF_INPUT_IN:-/dev}/word 2> /dev/null)" > `+
			`$SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX`,
			`
  reuse = true
  retry {
    attempts = 1
  }
  output "out" {
    path = "/out"
  }`+inputs))
	}
	input := fmt.Sprintf(`
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }`, inputDir)
	run := func(id, spec string, code, reused int) {
		t.Helper()
		if r := a.Run("job", "run", "-id", id, spec); r.Code != code {
			t.Fatalf("%s: got exit code %d\n%s%s\nwant %d", id, r.Code, r.Stdout, r.Stderr, code)
		}
		if p := a.Status(id).Partitions; p.Reused != reused || p.Total != p.Reused+p.Succeeded+p.Failed {
			t.Errorf("%s: got %d reused, want %d: %+v", id, p.Reused, reused, p)
		}
	}
	run("first", job(5, ""), 3, 0)
	write(t, executionLog+".may", "")
	if got := a.MustRun("job", "plan", "-diff", job(5, "")); !strings.Contains(got, "reused from run first") {
		t.Errorf("got plan\n%s\nwant reuse from run first", got)
	}
	run("second", job(5, ""), 0, 4)
	checkExplain := func(partition, wantMessage string) {
		t.Helper()
		if got := a.MustRun("job", "explain", partition); !strings.Contains(got, wantMessage) {
			t.Errorf("explain %s: got\n%s\nwant %q", partition, got, wantMessage)
		}
	}
	checkExplain("first/0", "not reused from an earlier run: no earlier run")
	checkExplain("second/2", "failed before: partition 2 of run first")
	checkExplain("second/1", "reused from partition 1 of run first")
	run("third", job(5, ""), 0, 5)
	if got := a.MustRun("job", "plan", "-diff", job(6, "")); !strings.Contains(got, "changed count: it was 5") {
		t.Errorf("got plan\n%s\nwant the changed count", got)
	}
	run("more", job(6, ""), 0, 0)
	checkExplain("more/0", "changed count: it was 5 in run third")
	run("reads", job(6, input), 0, 0)
	checkExplain("reads/0", "changed task since run more: input.in.mount")
	run("again", job(6, input), 0, 6)
	write(t, filepath.Join(inputDir, "word"), "other\n")
	run("changed", job(6, input), 0, 0)
	checkExplain("changed/3", "changed: /in")
	run("anew", job(6, input), 0, 6)
	out := filepath.Join(t.TempDir(), "out")
	a.MustRun("job", "results", "-o", out, "changed")
	if got := read(t, out, "outputs", "out", "5"); got != "5 of 6 other\n" {
		t.Errorf("partition 5: got %q, want the changed input", got)
	}
	a.MustRun("job", "results", "-o", out, "third")
	if got := read(t, out, "outputs", "out", "4"); got != "4 of 5 \n" {
		t.Errorf("reused partition: got %q, want its first output", got)
	}
	if lines := strings.Fields(read(t, executionLog)); len(lines) != 5+1+6+6+6 {
		t.Errorf("got %d executions, want 24: %v", len(lines), lines)
	}
}
