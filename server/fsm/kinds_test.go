package fsm

import (
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/newlevel"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestKindsAreComplete fails for a new command until it has a row in kinds, and a level in RequiredLevel.
func TestKindsAreComplete(t *testing.T) {
	// A kind that the last release does not know must require a level above the floor.
	const lastReleasedKind = 79
	fields := bodyOneof().Fields()
	if got, want := len(kinds), fields.Len(); got != want {
		t.Errorf("got %d rows in kinds, want %d: one for each field of Command.body", got, want)
	}
	for i := range fields.Len() {
		f := fields.Get(i)
		name, c := string(f.Message().Name()), new(Command)
		c.ProtoReflect().Mutable(f) // an empty body
		k, _ := lookupKind(c)
		if k == nil || k.name != name || k.number != f.Number() {
			t.Errorf("%s: got no row with number %d in kinds, want one that decides its effects", name, f.Number())
			continue
		}
		c.Effects() // must not panic on missing fields
		want := uint32(level.First)
		if f.Number() > lastReleasedKind {
			want = level.Floor + 1
		}
		if got, feature := c.RequiredLevel(); got < want || (feature == "") != (got == level.First) {
			t.Errorf("%s: got level %d for feature %q, want at least level %d, and a feature above level 0", name, got, feature, want)
		}
	}
}

// TestRequiredLevel: each command that carries a job requires the level of that job.
func TestRequiredLevel(t *testing.T) {
	for job, want := range map[string]uint32{
		`{"split":{"glob":"*.txt"}}`: level.First,
		`{` + newlevel.JSON + `}`:    level.Newest,
		`{"split":`:                  level.First, // Apply reports the error
	} {
		encoded := []byte(job)
		for _, body := range []Body{&RegisterJob{JobJson: encoded}, &WriteStanding{JobJson: encoded}, &StartStanding{JobJson: encoded}} {
			if got, _ := NewCommand(body).RequiredLevel(); got != want {
				t.Errorf("%T of %s: got level %d, want %d", body, job, got, want)
			}
		}
	}
}

func TestEffects(t *testing.T) {
	a, ab := []sheaf.RunID{"a"}, []sheaf.RunID{"a", "b"}
	for _, tt := range []struct {
		body Body
		want Effects
	}{
		{&CancelRun{Run: "a"}, Effects{Runs: a}},
		{&StartStanding{Skip: "missed"}, Effects{}},
		{&CommitPartitions{Results: []*wire.Results{{Run: "a"}, {Run: "b"}, {Run: "a"}}}, Effects{Runs: ab}},
		{&PutChunk{Chunk: &wire.ManifestChunk{Run: "a", SplitAttempt: 1}}, Effects{}},
		{&PutChunk{Chunk: &wire.ManifestChunk{Run: "a", SplitAttempt: state.RowsAttempt}}, Effects{RunIfSealed: "a"}},
		{&Release{Node: "n", Free: []*wire.Executions{{Run: "a"}}}, Effects{Runs: a}},
		{&Release{Node: "n", Reconciled: true, Lost: []*wire.Executions{{Run: "a"}}}, Effects{Runs: a, Nodes: true, Restarted: "n"}},
		{&NodePrepareFailed{Run: "a", Invalid: true}, Effects{Runs: a}},
		{&DeleteRun{Run: "a", More: []string{"b"}}, Effects{Deleted: ab}},
		{&ChangeNode{Change: &ChangeNode_Tell_{Tell: &ChangeNode_Tell{}}}, Effects{}},
		{&AdvanceTime{}, Effects{Nodes: true, EndsAnyRun: true}},
	} {
		c := NewCommand(tt.body)
		if got := c.Effects(); !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%v: got %+v, want %+v", c, got, tt.want)
		}
	}
}

// KindNames returns the names of all kinds, for external tests.
func KindNames() (names []string) {
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return names
}

// KindName returns the kind of an entry, or "unknown", for external tests.
func KindName(entry []byte) string {
	c := new(Command)
	if err := proto.Unmarshal(entry, c); err == nil {
		if k, err := kindOf(c); err == nil {
			return k.name
		}
	}
	return "unknown"
}
