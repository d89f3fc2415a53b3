package reuse

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestRules: Compare, Diff and Why agree on the outputs that the last run reuses, also among manifests without stamps.
func TestRules(t *testing.T) {
	type run struct {
		files     string // a letter for the name of each, and a digit for its stamp
		source    string
		unstamped bool
		rotate    bool // the secret is set before the run
		rebuilt   bool // the program was modified after the earlier runs
	}
	const north, south = "https://example.com/north", "https://example.com/south"
	for _, c := range []struct {
		name, script string
		runs         []run
		want         string // the run that each partition is reused from, or "-"
		reason       string // the reason of the partitions that run
	}{
		{"stamp changed", "", []run{{files: "a1 b1"}, {files: "a1 b2"}}, "0-", "the content, mode or URL"},
		{"stamp changed back", "", []run{{files: "a1"}, {files: "a2"}, {files: "a1"}}, "0", ""},
		{"upgraded client", "", []run{{files: "a1 b1", unstamped: true}, {files: "b1 c1"}}, "0-", "new: /c"},
		{"old client", "", []run{{files: "a1 b1"}, {files: "b1 c1", unstamped: true}}, "0-", "new: /c"},
		{"old client after a change", "", []run{{files: "a1", unstamped: true}, {files: "a1"}, {files: "a1", unstamped: true}}, "1", ""},
		{"changed after upgrade", "", []run{{files: "a1 b1", unstamped: true}, {files: "a1"}, {files: "a2 b1"}}, "-0", "the content"},
		{"rebuilt during upgrade", "", []run{{files: "a1", unstamped: true}, {files: "a1", rebuilt: true}}, "-", ""},
		{"other URL", "", []run{{files: "a1", source: north}, {files: "a1", source: south}}, "-", "URL"},
		{"other URL after upgrade", "", []run{{files: "a1", source: north, unstamped: true}, {files: "a1", source: south}}, "-", ""},
		{"other URL on old clients", "", []run{{files: "a1", source: north, unstamped: true},
			{files: "a1", source: south, unstamped: true}}, "-", ""},
		{"same URL after upgrade", "", []run{{files: "a1", source: north, unstamped: true}, {files: "a1", source: north}}, "0", ""},
		{"index", "$SHEAF_PARTITION_INDEX", []run{{files: "a1 c1"}, {files: "a1 b1 c1"}}, "0--", ""},
		{"index after upgrade", "$BACALHAU_PARTITION_INDEX", []run{{files: "b1 c1", unstamped: true}, {files: "c1"}},
			"-", "number of its partition"},
		{"count", "$SHEAF_PARTITION_COUNT", []run{{files: "a1"}, {files: "a1 b1"}}, "--", "SHEAF_PARTITION_COUNT"},
		{"same count", "$SHEAF_PARTITION_COUNT", []run{{files: "a1 b1"}, {files: "b1 c1"}}, "0-", "new: /c"},
		{"secret set before", "", []run{{files: "a1", rotate: true}, {files: "a1"}}, "0", ""},
		{"secret set again", "", []run{{files: "a1", rotate: true}, {files: "a1", rotate: true}}, "-", `secret "s" was set after run 0`},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newFixture()
			var before *state.Snapshot
			for n, r := range c.runs {
				if r.rotate {
					w.change(func(txn *state.Txn) { txn.PutSecret(&state.Secret{Namespace: "default", Name: "s", Version: w.index}) })
				}
				if r.rebuilt {
					w.programsMs = 2
				}
				job := &sheaf.Job{
					Name: "j", Namespace: "default", Reuse: true, Split: &sheaf.Split{},
					Inputs: []sheaf.Input{{Name: "in", Source: r.source}},
					Task:   sheaf.Task{Config: map[string]any{"args": []any{c.script}}, Secrets: []sheaf.TaskSecret{{Name: "s"}}},
				}
				var atoms []shard.Atom
				for f := range strings.FieldsSeq(r.files) {
					atoms = append(atoms, shard.Atom{Path: "/" + f[:1], Input: "in", Tag: "etag:x", Stamp: uint64(f[1])})
				}
				before = w.store.Snapshot()
				w.add(sheaf.RunID(fmt.Sprint(n)), job, atoms, !r.unstamped, func(int) bool { return n < len(c.runs)-1 })
			}
			snap := w.store.Snapshot()
			r := snap.Run(sheaf.RunID(fmt.Sprint(len(c.runs) - 1)))
			got := []byte(strings.Repeat("-", len(c.want)))
			err := Compare(t.Context(), w.store, snap, alwaysComplete, r, func(found []Match) error {
				for _, m := range found {
					copy(got[m.First:], strings.Repeat(string(m.Source.ID), int(m.Count)))
				}
				return nil
			})
			if err != nil || string(got) != c.want {
				t.Errorf("Compare: got %s, %v, want %s", got, err, c.want)
			}

			chunk, err := w.store.Chunk(r, 0)
			if err != nil {
				t.Fatal(err)
			}
			got = []byte(strings.Repeat("-", len(c.want)))
			err = Diff(t.Context(), w.store, before, alwaysComplete, r.Job, [][]byte{chunk}, func(l Line) error {
				copy(got[l.First:], strings.Repeat(string(l.From), l.Last-l.First+1))
				if l.From == "" && !strings.Contains(fmt.Sprint(l.Reasons), c.reason) {
					t.Errorf("Diff: got the reasons %q, want %q", l.Reasons, c.reason)
				}
				return nil
			})
			if err != nil || string(got) != c.want {
				t.Errorf("Diff: got %s, %v, want %s", got, err, c.want)
			}

			if p := strings.Index(c.want, "-"); p >= 0 {
				if reasons, err := Explain(t.Context(), w.store, snap, alwaysComplete, r, p); err != nil ||
					!strings.Contains(fmt.Sprint(reasons), c.reason) {
					t.Errorf("Why: got %q, %v, want %q", reasons, err, c.reason)
				}
			}
		})
	}
}
