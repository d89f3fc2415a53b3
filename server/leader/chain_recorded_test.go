package leader

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// recordingsDir has histories that the leader of 0.9.0 wrote at the levels of earlier releases. Never edit them: stored data look like
// this. Each line has a kind and a quoted value:
//
//	entry     the next entry of the log
//	digest    the digest of the state after that entry
//	snapshot  a snapshot of that state, just before the level rises and at the end
//	days      the slices of that snapshot once its level has risen
//	model     the model's jobs, runs and nodes, just before the level rises
const recordingsDir = "testdata/recorded"

type recordedLine struct{ kind, value string }

func readRecording(t *testing.T, name string) (lines []recordedLine) {
	t.Helper()
	compressed, err := os.ReadFile(filepath.Join(recordingsDir, name+".gz"))
	if err != nil {
		t.Fatal(err)
	}
	stream, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(stream)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(content)) {
		kind, quoted, _ := strings.Cut(strings.TrimSpace(line), " ")
		value, err := strconv.Unquote(quoted)
		if err != nil {
			t.Fatalf("%s:%d: %v", name, len(lines)+1, err)
		}
		lines = append(lines, recordedLine{kind, value})
	}
	return lines
}

// listRecordings returns the names of the recordings that match a pattern.
func listRecordings(t *testing.T, pattern string) (names []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(recordingsDir, pattern+".gz"))
	if err != nil || len(files) == 0 {
		t.Fatalf("got no recording for %q and the error %v, want at least one", pattern, err)
	}
	for _, file := range files {
		names = append(names, strings.TrimSuffix(filepath.Base(file), ".gz"))
	}
	return names
}

func newMachine() *fsm.Machine { return fsm.New(state.New(new(state.MemoryChunks))) }

func restoreMachine(t *testing.T, snapshot string) *fsm.Machine {
	t.Helper()
	m := newMachine()
	if err := m.Restore(strings.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	return m
}

// applyEntry applies the next entry. The machine may reject it, as it did when the entry was written.
func applyEntry(t *testing.T, m *fsm.Machine, entry []byte) {
	t.Helper()
	if _, err := m.Apply(m.Store().Snapshot().Index()+1, entry); err != nil {
		t.Fatal(err)
	}
}

// raiseToNewest raises the level without a leader.
func raiseToNewest(t *testing.T, m *fsm.Machine) {
	t.Helper()
	c := fsm.NewCommand(&fsm.RaiseLevel{Level: level.Newest})
	c.TimeMs = m.Store().Snapshot().TimeMs()
	entry, err := fsm.Encode(c)
	if err != nil {
		t.Fatal(err)
	}
	applyEntry(t, m, entry)
}

// upgradedDays raises the level, and describes the slices of all jobs: as they are stored, and as `standing status -all` shows them.
func upgradedDays(t *testing.T, m *fsm.Machine) string {
	t.Helper()
	raiseToNewest(t, m)
	snap := m.Store().Snapshot()
	env := newTerm(Config{Log: &memoryLog{machine: m}, Store: m.Store()}).Triggers.Env(snap, "default")
	var days strings.Builder
	for x := range snap.AllStanding() {
		fmt.Fprintf(&days, "job %s forgotten=%s unread=%v\n", x.Name, x.Forgotten, x.Unread)
		for _, s := range x.Slices.All {
			origin := map[string]sheaf.RunID{}
			for job, ref := range s.Good.Origin {
				origin[job] = ref.Run
			}
			fmt.Fprintf(&days, "  stored {%s} last=%s status=%s good=%s origin=%v\n",
				s.Values.String(), s.Last.Run, s.Last.Status, s.Good.Run, origin)
		}
		list, _ := env.Status(x)
		for _, s := range list {
			fmt.Fprintf(&days, "  shown {%s} %s run=%s outdated=%v\n", s.Params.String(), s.State, s.Run, s.Outdated)
		}
	}
	return days.String()
}

// TestRecordedHistories: old logs and snapshots with standing jobs give the state that they gave in 0.9.0, and the same days after an
// upgrade.
func TestRecordedHistories(t *testing.T) {
	for _, name := range listRecordings(t, "*") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { replayRecording(t, readRecording(t, name)) })
		})
	}
}

func replayRecording(t *testing.T, lines []recordedLine) {
	replayed := newMachine()
	var restored *fsm.Machine // from the last snapshot
	var digest, days string
	for _, line := range lines {
		snap := replayed.Store().Snapshot()
		switch line.kind {
		case "entry":
			applyEntry(t, replayed, []byte(line.value))
		case "digest":
			if digest = line.value; snap.Digest() != digest {
				t.Fatalf("entry %d: got the digest %s, want %s", snap.Index(), snap.Digest(), digest)
			}
		case "snapshot":
			restored = restoreMachine(t, line.value)
			if got := restored.Store().Snapshot().Digest(); got != digest {
				t.Fatalf("snapshot at entry %d: got the digest %s, want %s", snap.Index(), got, digest)
			}
		case "days":
			time.Sleep(time.Until(time.UnixMilli(snap.TimeMs()))) // the bubble's clock
			days = line.value
			if got := upgradedDays(t, restored); got != days {
				t.Errorf("snapshot at entry %d: got the days\n%s\nwant\n%s", snap.Index(), got, days)
			}
		}
	}
	if got := upgradedDays(t, replayed); got != days {
		t.Errorf("end of the log: got the days\n%s\nwant\n%s", got, days)
	}
}
