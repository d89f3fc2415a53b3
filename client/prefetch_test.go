package client

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// startStagedAhead runs four partitions with a file each in one slot, until the second one runs and the third is staged. A
// partition ends when release is called for it.
func startStagedAhead(t *testing.T, missing string) (l *fakeLeader, c *Client, release func(partition int)) {
	in, cond := t.TempDir(), t.TempDir()
	touch := func(dir string, i int) {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), []byte(fmt.Sprint("content ", i)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 4 {
		touch(in, i)
	}
	touch(cond, 0)
	job := spyJob(map[string]any{"hold": cond + "/${partition.index}", "write": "x"}, func(j *sheaf.Job) {
		j.Count = 0
		j.Inputs = []sheaf.Input{{Name: "in", Source: "file://" + in, Mount: "/in"}}
		j.Split = &sheaf.Split{Glob: "/*", BatchSize: 1}
		j.Outputs = []sheaf.Output{{Name: "res", Path: "/out", Merge: sheaf.MergeNone}}
	})
	l = newFakeLeader(t)
	c, _ = l.start(l.config(withSpy, func(c *Config) { c.Slots = 1 }))
	l.run("r", job, 0)
	l.assignKind("r", wire.Kind_KIND_SPLIT, 0, 1, 1)
	l.waitFor("the manifest is sealed", func() bool { return l.seal != nil })
	if missing != "" {
		if err := os.Remove(filepath.Join(in, missing)); err != nil {
			t.Fatal(err)
		}
	}
	l.run("r", job, 4)
	l.assign("r", 0, 4, 1)
	l.waitFor("the second partition runs", func() bool { return l.running > 0 && len(l.results) == 1 })
	if missing == "" {
		waitForFile(t, filepath.Join(c.dir, "store", "runs", "r", "out", "2.1", "res"), true)
	}
	return l, c, func(partition int) { touch(cond, partition) }
}

func TestPartitionStagedAheadRuns(t *testing.T) {
	l, c, release := startStagedAhead(t, "")
	release(1)
	release(2)
	if r := l.result("r.2.1"); r.outcome != sheaf.OutcomeSucceeded {
		t.Fatalf("got %v %v, want success", r.failure, r.text)
	}
	log := readLog(t, serveNodes(t, c), &wire.ReadLogRequest{Run: "r", Partition: 2, Attempt: 1})
	if !strings.Contains(log, `file /in/2 "content 2"`) || strings.Count(log, "file /in/") != 1 {
		t.Errorf("got log:\n%s\nwant only its own file", log)
	}
}

func TestPartitionStagedAheadIsRetracted(t *testing.T) {
	l, c, _ := startStagedAhead(t, "")
	l.send(&wire.FromServer{Body: &wire.FromServer_TakeBack{TakeBack: &wire.TakeBack{Id: 1, Run: "r", Generation: 1, Most: 10}}})
	l.waitFor("it is confirmed", func() bool { return len(l.retracted) == 1 })
	if d := l.retracted[0].GetDropped(); d.GetFirst()[0] != 2 || d.GetCount()[0] != 2 {
		t.Errorf("got retracted %v, want the last two", d)
	}
	waitForRemoval(t, filepath.Join(c.dir, "store", "runs", "r", "out", "2.1"))
	waitForRemoval(t, filepath.Join(c.dir, "work", "r", "2.1"))
}

func TestRunEndsWithPartitionStagedAhead(t *testing.T) {
	l, c, _ := startStagedAhead(t, "")
	l.send(&wire.FromServer{Body: &wire.FromServer_End{End: &wire.RunEnd{Run: "r"}}})
	waitForRemoval(t, filepath.Join(c.dir, "store", "runs", "r", "out", "2.1"))
	waitForRemoval(t, filepath.Join(c.dir, "work", "r"))
}

func TestFailureOfStagingAheadIsReported(t *testing.T) {
	l, _, release := startStagedAhead(t, "2")
	release(1)
	if r := l.result("r.2.1"); r.failure != sheaf.FailStage || !strings.Contains(r.text.GetMessage(), `"/in/2" changed since the split`) {
		t.Errorf("got %v %v, want a staging failure that names the file", r.failure, r.text)
	}
}
