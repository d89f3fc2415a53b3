package client

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// stagedAhead runs four partitions with a file each in one slot, until the second one runs and the third is staged. A
// partition ends when release is called for it.
func stagedAhead(t *testing.T, missing string) (l *leader, c *Client, release func(partition int)) {
	in, holds := t.TempDir(), t.TempDir()
	touch := func(dir string, i int) {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), []byte(fmt.Sprint("content ", i)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 4 {
		touch(in, i)
	}
	touch(holds, 0)
	job := spyJob(map[string]any{"hold": holds + "/${partition.index}", "write": "x"}, func(j *sheaf.Job) {
		j.Count = 0
		j.Inputs = []sheaf.Input{{Name: "in", Source: "file://" + in, Mount: "/in"}}
		j.Split = &sheaf.Split{Glob: "/*", BatchSize: 1}
		j.Outputs = []sheaf.Output{{Name: "res", Path: "/out", Merge: sheaf.MergeNone}}
	})
	l = newLeader(t)
	c, _ = l.start(l.config(withSpy, func(c *Config) { c.Slots = 1 }))
	l.run("r", job, 0)
	l.assignKind("r", wire.Kind_KIND_SPLIT, 0, 1, 1)
	l.until("the manifest is sealed", func() bool { return l.seal != nil })
	if missing != "" {
		if err := os.Remove(filepath.Join(in, missing)); err != nil {
			t.Fatal(err)
		}
	}
	l.run("r", job, 4)
	l.assign("r", 0, 4, 1)
	l.until("the second partition runs", func() bool { return l.running > 0 && len(l.results) == 1 })
	if missing == "" {
		untilExists(t, filepath.Join(c.dir, "store", "runs", "r", "out", "2.1", "res"), true)
	}
	return l, c, func(partition int) { touch(holds, partition) }
}

func TestPartitionStagedAheadRuns(t *testing.T) {
	l, c, release := stagedAhead(t, "")
	release(1)
	release(2)
	if r := l.result("r.2.1"); r.outcome != sheaf.OutcomeSucceeded {
		t.Fatalf("%v %v", r.failure, r.text)
	}
	log := logOf(t, nodes(t, c), &wire.ReadLogRequest{Run: "r", Partition: 2, Attempt: 1})
	if !strings.Contains(log, `file /in/2 "content 2"`) || strings.Count(log, "file /in/") != 1 {
		t.Errorf("it sees:\n%s", log)
	}
}

func TestPartitionStagedAheadIsTakenBack(t *testing.T) {
	l, c, _ := stagedAhead(t, "")
	l.send(&wire.FromServer{Body: &wire.FromServer_TakeBack{TakeBack: &wire.TakeBack{Id: 1, Run: "r", Generation: 1, Most: 10}}})
	l.until("it is confirmed", func() bool { return len(l.taken) == 1 })
	if d := l.taken[0].GetDropped(); d.GetFirst()[0] != 2 || d.GetCount()[0] != 2 {
		t.Errorf("gave back %v, want the last two", d)
	}
	untilGone(t, filepath.Join(c.dir, "store", "runs", "r", "out", "2.1"))
	untilGone(t, filepath.Join(c.dir, "work", "r", "2.1"))
}

func TestRunEndsWithPartitionStagedAhead(t *testing.T) {
	l, c, _ := stagedAhead(t, "")
	l.send(&wire.FromServer{Body: &wire.FromServer_End{End: &wire.RunEnd{Run: "r"}}})
	untilGone(t, filepath.Join(c.dir, "store", "runs", "r", "out", "2.1"))
	untilGone(t, filepath.Join(c.dir, "work", "r"))
}

func TestFailureOfStagingAheadIsReported(t *testing.T) {
	l, _, release := stagedAhead(t, "2")
	release(1)
	if r := l.result("r.2.1"); r.failure != sheaf.FailStage || !strings.Contains(r.text.GetMessage(), `"/in/2" changed since the split`) {
		t.Errorf("%v %v", r.failure, r.text)
	}
}
