package reuse

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/state"
)

// TestNodeFiles: Compare, Diff and Explain agree that a difference on a node repeats all partitions. Where the last run or its producer
// had no trace, the files that the command names must be older than that run.
func TestNodeFiles(t *testing.T) {
	producer, last := &state.Run{ID: "producer", SubmittedMs: 100}, &state.Run{ID: "last", SubmittedMs: 300}
	for _, c := range []struct {
		name, difference string
		untraced         []*state.Run
		changedMs        int64
		reason           string // "" if all is reused
	}{
		{"traced, touched", "", nil, 400, ""},
		{"traced, changed", `"/ref/a" changed`, nil, 0, `since run last, "/ref/a" changed`},
		{"untraced, changed before", "", []*state.Run{producer, last}, 50, ""},
		{"untraced, changed afterwards", "", []*state.Run{last}, 400, "a file that the command names has changed"},
		{"changed after an untraced producer", "", []*state.Run{producer}, 200, "a file that the command names has changed"},
		{"changed after a traced producer", "", []*state.Run{last}, 200, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, reads, checks := newFixture(), []string{"a", "b", "c"}, 0
			nodes := alwaysComplete
			nodes.CheckTraces = func([]*state.Run) (string, []*state.Run) {
				checks++
				return c.difference, c.untraced
			}
			w.run("last", "exec", reads, func(int) bool { return true })
			before := w.store.Snapshot()
			w.programsMs = c.changedMs
			w.run("new", "exec", reads, func(int) bool { return false })
			snap := w.store.Snapshot()
			r, reused := snap.Run("new"), 0
			err := Compare(t.Context(), w.store, snap, nodes, r, func(found []Match) error {
				for _, m := range found {
					reused += int(m.Count)
				}
				return nil
			})
			if want := map[bool]int{true: len(reads)}[c.reason == ""]; err != nil || reused != want || checks != 1 {
				t.Errorf("Compare: got %d reused after %d checks, %v, want %d after 1", reused, checks, err, want)
			}

			chunk, err := w.store.Chunk(r, 0)
			if err != nil {
				t.Fatal(err)
			}
			err = Diff(t.Context(), w.store, before, nodes, r.Job, [][]byte{chunk}, func(l Line) error {
				if (l.From == "") != (c.reason != "") || !strings.Contains(fmt.Sprint(l.Reasons), c.reason) {
					t.Errorf("Diff: got %+v, want the reason %q", l, c.reason)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := Explain(t.Context(), w.store, snap, nodes, r, 1); err != nil || !strings.Contains(fmt.Sprint(got), c.reason) {
				t.Errorf("Explain: got %q, %v, want %q", got, err, c.reason)
			}
		})
	}
}
