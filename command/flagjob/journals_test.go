package flagjob

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/treetest"
)

func TestJournalWarnings(t *testing.T) {
	for journal, want := range map[string]int{"raw-wal": 1, "raw-journal": 1, "raw-shm": 0} {
		job := shellJob(treetest.Write(t, map[string]string{"raw": "1", journal: "1"}), "a", "true")
		if got := strings.Join(journalWarnings(job, false), "\n"); strings.Count(got, journal) != want {
			t.Errorf("got %q, want %d warnings about %s", got, want, journal)
		}
		if job.Reuse = true; journalWarnings(job, false) != nil {
			t.Errorf("%s: got a warning that the split gives too", journal)
		}
	}
}
