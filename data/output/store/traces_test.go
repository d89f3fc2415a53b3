package store

import (
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestVisitTraces: every successful attempt is visited, on any page of the index, and with or without a trace.
func TestVisitTraces(t *testing.T) {
	s := open(t, t.TempDir())
	defer func() { must(t, s.Close()) }()
	r := run(t, s)
	visit := func() (traces []string) {
		must(t, r.VisitTraces(nil, func(trace []byte) error {
			traces = append(traces, string(trace))
			return nil
		}))
		slices.Sort(traces)
		return traces
	}
	if got := visit(); got != nil {
		t.Errorf("got %q without records, want none", got)
	}
	for key, trace := range map[Key]string{
		{0, 1}: "failed", {0, 2}: "retried", {1, 1}: "", {2, 1}: "first", {2, 2}: "backup", {2, 3}: "failed", {3 * pageEntries, 1}: "far",
	} {
		rec := Record{Partition: key.Partition, Attempt: key.Attempt, Outcome: sheaf.OutcomeSucceeded}
		if trace == "failed" {
			rec = record(key.Partition, key.Attempt)
		}
		rec.Trace = []byte(trace)
		add(t, r, rec, "", "")
	}
	must(t, s.Sync())
	if got, want := visit(), []string{"", "backup", "far", "first", "retried"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	stop, calls := errors.New("stop"), 0
	if err := r.VisitTraces(nil, func([]byte) error { calls++; return stop }); !errors.Is(err, stop) || calls != 1 {
		t.Errorf("got %v after %d calls, want the error of the first", err, calls)
	}
}

// TestTracesAfterCrash: traces survive a restart, and a torn entry at the end of their file is overwritten.
func TestTracesAfterCrash(t *testing.T) {
	dir := t.TempDir()
	traces := []string{"first", "second", "third"}
	for partition, trace := range traces {
		s := open(t, dir)
		r := run(t, s)
		add(t, r, Record{Partition: partition, Attempt: 1, Outcome: sheaf.OutcomeSucceeded, Trace: []byte(trace)}, "", "")
		must(t, s.Sync())
		for earlier, want := range traces[:partition+1] {
			if got, err := r.Trace(Key{earlier, 1}); err != nil || string(got) != want {
				t.Errorf("got %q and %v, want %q", got, err, want)
			}
		}
		must(t, s.Close())
		content, err := os.ReadFile(r.traces.path)
		must(t, err)
		torn := appendTraceEntry(content, Key{9, 1}, []byte("a longer trace than the next one"))
		must(t, os.WriteFile(r.traces.path, torn[:len(torn)-1], 0o600))
	}
}
