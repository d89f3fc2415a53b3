package split

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/treetest"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

func TestMissingJournalsAreNamed(t *testing.T) {
	dir := treetest.Write(t, map[string]string{"d/a.db": "1", "d/a.db-wal": "1", "d/b.db": "1", "d/b.db-wal": "", "d/b.db-shm": "1"})
	for _, c := range []struct {
		source, glob string
		batch        int
		broadcast    bool
		warned       bool
	}{
		{"/d/a.db", "", 0, false, true}, {"/d/a.db", "", 0, true, true}, {"/d/a.db", "*", 1, false, true},
		{"/d", "*.db", 1, false, true}, {"/d", "*", 1, false, true},
		{"/d/b.db", "", 0, false, false}, {"/d", "", 0, false, false}, {"/d", "*", 9, false, false}, {"", "*/", 1, false, false},
	} {
		job := &sheaf.Job{Reuse: true, Count: 1,
			Inputs: []sheaf.Input{{Name: "in", Source: sheaf.FileURL(dir + c.source), Mount: "/in", Broadcast: c.broadcast}}}
		if c.glob != "" {
			job.Split = &sheaf.Split{Glob: c.glob, BatchSize: c.batch}
		}
		stats, err := List(t.Context(), job, nil, source.Config{Files: []source.Root{{Path: dir}}}, func(*shard.View) error { return nil })
		if got := strings.Join(stats.Warnings, "\n"); err != nil || strings.Contains(got, "checkpoint") != c.warned ||
			c.warned && !strings.Contains(got, "/d/a.db-wal") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}
