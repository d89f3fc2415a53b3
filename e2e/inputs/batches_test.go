package inputs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// execJobspec returns a jobspec with a split block and the arguments of a program.
func execJobspec(blocks, command, args string) string {
	return fmt.Sprintf(
		"job \"j\" {\n%s\nretry { attempts = 1 }\ntask \"t\" {\ndriver = \"exec\"\nconfig {\ncommand = %q\nargs = %s\n}\n}\n}",
		blocks, command, args)
}

// TestBatchesAndStream uses one agent for batches of items and the stream of ended partitions.
func TestBatchesAndStream(t *testing.T) {
	t.Parallel()
	a := jobtest.StartCombined(t, jobtest.ExecOnly, `file_root "/" {}`)
	t.Run("rows of any bytes", func(t *testing.T) { testRowBatches(t, a) })
	t.Run("files", func(t *testing.T) { testFileBatches(t, a) })
	t.Run("stream", func(t *testing.T) { testEndedStream(t, a) })
	t.Run("live", func(t *testing.T) { testLiveOutput(t, a) })
}

// submitExec submits a job, with rows if they are not nil.
func submitExec(t *testing.T, a *harness.Agent, hcl string, rows *sheaf.Rows) string {
	t.Helper()
	job, err := a.API.Parse(t.Context(), api.ParseRequest{HCL: hcl})
	if err != nil {
		t.Fatal(err)
	}
	if rows != nil {
		job.Split.Rows = rows
	}
	reply, err := a.API.Submit(t.Context(), api.SubmitRequest{Job: job})
	if err != nil {
		t.Fatal(err)
	}
	return string(reply.Run.ID)
}

// stdouts returns the stdout of each partition of a run.
func stdouts(t *testing.T, a *harness.Agent, run string) (list []string) {
	t.Helper()
	var out []byte
	f := progress.Follower{Client: a.API, Run: run,
		Output: func(_ int, stderr bool, data []byte) error {
			if !stderr {
				out = append(out, data...)
			}
			return nil
		},
		Printed: func(api.Ended) error {
			list, out = append(list, string(out)), nil
			return nil
		}}
	if err := f.Follow(t.Context()); err != nil {
		t.Fatal(err)
	}
	return list
}

func testRowBatches(t *testing.T, a *harness.Agent) {
	const total, batch = 12_001, 6000 // a batch spans several chunks of the manifest
	random := seeded.Rand(1, 2)
	rows, want := &sheaf.Rows{Columns: []string{"group", "value"}}, make([]string, total/batch+1)
	for i := range total {
		value := make([]byte, random.IntN(40))
		for k := range value {
			value[k] = byte(1 + random.IntN(255))
		}
		rows.Append([]string{fmt.Sprint("g\t", i/batch), string(value)})
		if i%batch == 0 {
			want[i/batch] = "<" + string(value) + ">"
		}
		want[i/batch] += "<-" + string(value) + "]>"
	}
	spec := func(setting string) string {
		return execJobspec("split {\nrows = [{ group = 1, value = 1 }]\n"+setting+"\n}", "printf",
			`["<%s>", "${partition.row.value}", "-${row.value}]"]`)
	}
	for _, setting := range []string{fmt.Sprint("batch_size = ", batch), `group_by = "group"`} {
		if got := stdouts(t, a, submitExec(t, a, spec(setting), rows)); !slices.Equal(got, want) {
			t.Errorf("%s: got %.80q, want %.80q", setting, got, want)
		}
	}

	small := &sheaf.Rows{Columns: rows.Columns, Values: [][]string{{"a", "1"}, {"b", "2"}, {"a", "long"}, {"", ""}}}
	got, want := stdouts(t, a, submitExec(t, a, spec("max_bytes = 4"), small)), []string{"<1><-1]><-2]>", "<long><-long]>", "<><-]>"}
	if !slices.Equal(got, want) {
		t.Errorf("max_bytes: got %q, want %q", got, want)
	}
	got, want = stdouts(t, a, submitExec(t, a, spec(`group_by = "group"`), small)), []string{"<1><-1]><-long]>", "<2><-2]>", "<><-]>"}
	if !slices.Equal(got, want) {
		t.Errorf("a group that returns: got %q, want %q", got, want)
	}
}

func testFileBatches(t *testing.T, a *harness.Agent) {
	needs.Root(t) // for the mounts of its tasks
	dir := t.TempDir()
	for _, name := range []string{"a 1", "a2", "b\xe9"} {
		write(t, filepath.Join(dir, name), "x")
	}
	for setting, args := range map[string]string{
		"each = true\nbatch_size = 2": "/in/${item.name}", "each = true\nmax_bytes = 2": "${item.path}",
		`group_by = "/(.)"`: "${item.paths}",
	} {
		blocks := fmt.Sprintf("input \"in\" {\nsource = %q\nmount = \"/in\"\n}\nsplit {\nglob = \"/*\"\n%s\n}",
			"file://"+dir, setting)
		got := stdouts(t, a, submitExec(t, a, execJobspec(blocks, "printf", `["<%s>", "`+args+`"]`), nil))
		if want := []string{"</in/a 1></in/a2>", "</in/b\xe9>"}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", setting, got, want)
		}
	}
}

// testEndedStream breaks off the stream every few partitions, and gets each of them once.
func testEndedStream(t *testing.T, a *harness.Agent) {
	const total = 300
	run := submitExec(t, a, execJobspec(fmt.Sprintf("count = %d\nfailure { tolerate = \"100%%\" }", total), "sh",
		`["-c", "echo $0; echo e >&2; [ $0 != 7 ] || seq 100000; exit $(($0 == 9))", "${partition.index}"]`), nil)
	var seen sheaf.Ranges
	errBreak := errors.New("break")
	for err := errBreak; err != nil; {
		err = a.API.Ended(t.Context(), run, api.EndedOptions{Logs: true, Skip: seen}, func(e api.Ended) error {
			want := api.Ended{State: sheaf.PartitionSucceeded, More: e.Partition == 7}
			if e.Partition == 9 {
				want.State, want.ExitCode, want.Failure = sheaf.PartitionFailed, 1, "exit"
			}
			if seen.Contains(e.Partition) || e.State != want.State || e.ExitCode != want.ExitCode || e.Failure != want.Failure ||
				e.More != want.More || !strings.HasPrefix(string(e.Stdout), fmt.Sprintln(e.Partition)) ||
				!e.More && string(e.Stderr) != "e\n" {
				t.Errorf("after %v: got %.40v, want %+v", seen, e, want)
			}
			if seen = seen.Union(sheaf.Ranges{}.Add(e.Partition)); seen.Len()%70 == 0 {
				return errBreak
			}
			return nil
		})
		if err != nil && !errors.Is(err, errBreak) {
			t.Fatal(err)
		}
	}
	if seen.Len() != total {
		t.Errorf("got partitions %v, want %d", seen, total)
	}
}

// testLiveOutput has tasks that end only when their first line has arrived.
func testLiveOutput(t *testing.T, a *harness.Agent) {
	dir := t.TempDir()
	run := submitExec(t, a, execJobspec("count = 2", "sh",
		fmt.Sprintf(`["-c", "echo a$1; until [ -e $0/$1 ]; do sleep 0.01; done; echo b$1", %q, "${partition.index}"]`, dir)), nil)
	got := ""
	f := progress.Follower{Client: a.API, Run: run, Live: true, Output: func(partition int, _ bool, data []byte) error {
		got += string(data)
		return os.WriteFile(filepath.Join(dir, fmt.Sprint(partition)), nil, 0o600)
	}}
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	if err := f.Follow(ctx); err != nil || got != "a0\nb0\na1\nb1\n" {
		t.Errorf("got %q and %v, want each line once, in order", got, err)
	}
}
