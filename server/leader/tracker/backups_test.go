package tracker

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/leader/straggler"
	"github.com/sheaf-run/agent/server/state"
)

func backupAttempt(attempt uint32) *state.Backup {
	return &state.Backup{Run: "r", Partition: 4, Attempt: attempt}
}

// TestBackupResults: the tracker knows which of two attempts continues, and how long they overlapped.
func TestBackupResults(t *testing.T) {
	for _, tt := range []struct {
		name           string
		attempt        uint32 // whose result arrives
		verdict        wire.Verdict
		running        string // afterwards
		won, durations int
	}{
		{"original is committed", 1, committed, "", 0, 1},
		{"backup is committed", 2, committed, "", 1, 1},
		{"original fails", 1, recorded, "4", 0, 0},
		{"backup fails", 2, recorded, "4", 0, 0},
		{"another attempt", 9, superseded, "4", 0, 0},
	} {
		tr := newTracker()
		start(tr, "a", 4, 1, 1, second(0))
		tr.BackupPlaced("r", backupAttempt(2), "b", "it is slow")
		start(tr, "b", 4, 1, 2, second(10))
		finish(tr, 4, tt.attempt, tt.verdict, second(15))
		r := tr.runs["r"]
		if got := tr.Progress("r", second(15)).Running.String(); got != tt.running {
			t.Errorf("%s: got running %q, want %q", tt.name, got, tt.running)
		}
		if got := r.totalOverlap(second(15)); got != 5*time.Second {
			t.Errorf("%s: got overlap %v, want 5s", tt.name, got)
		}
		if started, won := tr.Backups("r"); started != 1 || won != tt.won {
			t.Errorf("%s: got %d backups and %d won, want 1 and %d", tt.name, started, won, tt.won)
		}
		if got := r.durations.Len(); got != tt.durations {
			t.Errorf("%s: got %d durations, want %d", tt.name, got, tt.durations)
		}
	}
}

// TestStartOrderIsCompacted: the order stays about as long as the number of running attempts.
func TestStartOrderIsCompacted(t *testing.T) {
	tr := newTracker()
	for p := range uint32(10_000) {
		start(tr, "a", p, 1, 1, second(0))
		if p%100 != 0 {
			finish(tr, p, 1, committed, second(0))
		}
	}
	if r := tr.runs["r"]; len(r.running) != 100 || len(r.startOrder) > 300 {
		t.Errorf("got %d running and %d in the order, want 100 and at most 300", len(r.running), len(r.startOrder))
	}
}

// TestBackupReplaced: a backup that was slow too counts for the time that it took, and its replacement counts separately.
func TestBackupReplaced(t *testing.T) {
	tr := newTracker()
	start(tr, "a", 4, 1, 1, second(0))
	tr.BackupPlaced("r", backupAttempt(2), "b", "it is slow")
	r := tr.runs["r"]
	if got := r.describeBackup(4, second(5)); got.Age != 0 {
		t.Errorf("backup that has not started: got %+v, want no age", got)
	}
	start(tr, "b", 4, 1, 2, second(10))
	if got, want := r.describeBackup(4, second(15)), (straggler.BackupStatus{Node: "b", Age: 5*time.Second + reportDelay}); got != want {
		t.Errorf("running backup: got %+v, want %+v", got, want)
	}
	tr.BackupReplaced("r", backupAttempt(7), second(20))
	if len(r.backups) != 1 {
		t.Fatal("after another attempt was replaced: got no backup, want attempt 2")
	}
	tr.BackupReplaced("r", backupAttempt(2), second(20))
	if got := r.totalOverlap(second(25)); len(r.backups) != 0 || got != 10*time.Second {
		t.Errorf("after the replacement: got backups %v and overlap %v, want none and 10s", r.backups, got)
	}
	tr.BackupPlaced("r", backupAttempt(3), "c", "that was slow too")
	start(tr, "c", 4, 1, 3, second(30))
	if got, want := r.describeBackup(4, second(31)),
		(straggler.BackupStatus{Node: "c", Age: time.Second + reportDelay, Replaced: 1}); got != want {
		t.Errorf("new backup: got %+v, want %+v", got, want)
	}
	finish(tr, 4, 3, committed, second(35))
	if got := r.totalOverlap(second(40)); got != 15*time.Second || r.backupsStarted != 2 || r.backupsWon != 1 {
		t.Errorf("got overlap %v, %d backups and %d won; want 15s, 2 and 1", got, r.backupsStarted, r.backupsWon)
	}
	if len(r.replaced)+len(r.backups)+len(r.running) != 0 {
		t.Errorf("after the commit: got %+v, want no record of the partition", r)
	}
}
