package fsm_test

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// changeCopies reads the options of "copies R".
func (s *script) changeCopies(run string, options []string) *fsm.Command {
	c := &fsm.ChangeCopies{Outputs: &wire.Executions{Run: run}}
	for _, o := range options {
		name, value, _ := strings.Cut(o, "=")
		value, at, _ := strings.Cut(value, "@")
		switch name {
		case "add":
			c.Add, c.AddSession = value, uint64(number(cmp.Or(at, fmt.Sprint(s.session(value)))))
		case "drop":
			c.Drop = value
		case "missing":
			c.IsMissing = true
		case "waive":
			c.Waive, c.Generation = value, number(cmp.Or(at, "1"))
		case "result":
			c.MergeAttempt = number(value)
		default:
			partition, attempt, _ := strings.Cut(o, "@")
			c.Outputs.Add(int(number(partition)), number(attempt))
		}
	}
	return fsm.NewCommand(c)
}

// holders describes the status of a run, and where its outputs are. The node to read from comes first.
func (s *script) holders(id string) string {
	snap := s.snap()
	r := snap.Run(sheaf.RunID(id))
	parts := []string{fmt.Sprint(r.Status)}
	for x := range r.Holdings(table.Search{Match: func(table.Holders) bool { return true }, WithFailed: true}) {
		h, name := x.Holders(), fmt.Sprint(x.Partition)
		if x.Partition == state.MergedManifest {
			name = "result"
		}
		text := strings.TrimSuffix(fmt.Sprintf("%s on %s+%s", name, snap.NodeID(h.Node), snap.NodeID(h.Copy)), "+")
		if h.RanOn() != h.Node {
			text += fmt.Sprintf(" (ran on %s)", cmp.Or(snap.NodeID(h.RanOn()), "neither"))
		}
		parts = append(parts, text)
	}
	if r.OneCopy != "" {
		parts = append(parts, "waived: "+r.OneCopy)
	}
	if r.Pin != 0 {
		parts = append(parts, fmt.Sprint("pinned to ", snap.NodeID(r.Pin)))
	}
	if r.Result.Expired {
		parts = append(parts, "expired")
	}
	return strings.Join(parts, ", ")
}

// restart replaces the machine with one that is restored from its snapshot.
func (s *script) restart() {
	s.t.Helper()
	var image bytes.Buffer
	if _, err := s.m.Image().WriteTo(&image); err != nil {
		s.t.Fatal(err)
	}
	want := s.snap().Digest()
	s.m = fsm.New(state.New(&state.MemoryChunks{}))
	if err := s.m.Restore(&image); err != nil {
		s.t.Fatal(err)
	}
	if got := s.snap().Digest(); got != want {
		s.t.Errorf("got digest %s after a restore, want %s", got, want)
	}
}
