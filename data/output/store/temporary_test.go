package store

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// TestSyncsPerPartition: a local run spent its time on syncs that nobody needed, since its data goes when it ends. A
// store that stays must keep every sync of a partition.
func TestSyncsPerPartition(t *testing.T) {
	const partitions = 5
	// With one file in a partition's output, these are the file, its directory and that of the attempt; the directory of
	// all outputs and that of the run; the partition's log, twice, and the directory of logs; and the segment.
	const each = 9
	for _, c := range []struct {
		disk *durable.Disk
		want int64
	}{{new(durable.Disk), each}, {durable.Temporary(), 0}} {
		s, err := Open(t.TempDir(), Options{Disk: c.disk})
		must(t, err)
		s.syncer.syncfs = nil // whether it is used depends on the speed of the disk
		r := run(t, s)
		for p := range partitions {
			before := c.disk.Syncs()
			dirs, err := r.OutputDirs(Key{p, 1}, []string{"a"})
			must(t, err)
			must(t, os.MkdirAll(dirs[0].Host, 0o755))
			must(t, os.WriteFile(dirs[0].Host+"/f", []byte(fmt.Sprint(p)), 0o644))
			rec := record(p, 1)
			rec.Manifest = output.Manifest{Files: []sheaf.File{{Output: "a", Path: "f"}}}.Encode()
			add(t, r, rec, strings.Repeat("x", InlineLog+1), "")
			must(t, s.Sync())
			if got := c.disk.Syncs() - before; got != c.want && p > 0 { // the first also syncs new directories
				t.Errorf("partition %d: got %d syncs, want %d", p, got, c.want)
			}
			f, _, err := r.Open(Key{p, 1}, "a", "f")
			must(t, err)
			must(t, f.Close())
		}
		merged, err := r.CreateMerged(1)
		must(t, err)
		must(t, merged.Commit())
		must(t, merged.Close())
		s.SetUnsettled(nil)
		must(t, s.Close())
		if got := c.disk.Syncs(); (got == 0) != (c.want == 0) {
			t.Errorf("got %d syncs, want none only for a temporary store", got)
		}
	}
}
