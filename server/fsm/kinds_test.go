package fsm

import (
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestKindsAreComplete fails for a new command until it has a row in kinds, and so a level and effects.
func TestKindsAreComplete(t *testing.T) {
	// A kind that a release does not know must require a level that the release does not support.
	// 0.3.0 and 0.4.0 have the kinds of 0.5.0, and 0.6.0 has those of 0.7.0.
	const lastKindOf010, lastKindOf020, lastKindOf050, lastKindOf070, lastKindOf080 = 33, 52, 70, 71, 77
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
			t.Errorf("%s: got no row with number %d in kinds, want one that decides its level and its effects", name, f.Number())
			continue
		}
		c.Effects() // must not panic on missing fields
		want := uint32(level.First)
		switch {
		case name == "RaiseLevel": // written only once all servers support the new level
		case f.Number() > lastKindOf080:
			want = level.Slices + 1
		case f.Number() > lastKindOf070:
			want = level.Chains + 1
		case f.Number() > lastKindOf050:
			want = level.Listings + 1
		case f.Number() > lastKindOf020:
			want = level.Starts + 1
		case f.Number() > lastKindOf010:
			want = level.First + 1
		}
		if got, feature := c.RequiredLevel(); got < want || (feature == "") != (got == level.First) {
			t.Errorf("%s: got level %d for feature %q, want at least level %d, and a feature above level 0", name, got, feature, want)
		}
	}
}

func TestRequiredLevel(t *testing.T) {
	untraced := []byte(`{"task":{"trace":false}}`)
	for _, tt := range []struct {
		body Body
		want uint32
	}{
		{&RegisterNode{}, level.First},
		{&RegisterJob{}, level.First},
		{&WriteACL{PutTokens: []*ACLToken{{}}}, level.First},
		{&RaiseLevel{}, level.First},
		{&DeleteRun{Run: "r"}, level.First},

		{&RegisterNode{Region: "eu"}, level.Regions},
		{&RegisterJob{Home: "eu"}, level.Regions},
		{&RegisterJob{Share: &Share{}}, level.Regions},
		{&WriteACL{PutTokens: []*ACLToken{{}, {Global: true}}}, level.Regions},
		{&FollowAccess{}, level.Regions},
		{&ChangeShare{}, level.Regions},
		{&RegionSilent{}, level.Regions},
		{&RemoveRegion{}, level.Regions},
		{&AcceptRegion{}, level.Regions},

		{&RegisterJob{JobJson: []byte(`{"split":{"each":true}}`)}, level.Items},
		{&WriteStanding{}, level.Items},
		{&StartStanding{}, level.Items},

		{&WriteStanding{JobJson: []byte(`{"trigger":{}}`)}, level.Starts},
		{&StartStanding{Data: []*InputDigest{{}}}, level.Starts},
		{&ConfirmNotices{}, level.Starts},

		// Servers of 0.2.0 would halt at these commands, or could not start these jobs as leaders.
		{&WriteStanding{JobJson: []byte(`{"trigger":{"when":"_SUCCESS"}}`)}, level.Recovery},
		{&WriteStanding{JobJson: []byte(`{"periodic":{"cron":"0 0 L * *"},"keep":1}`)}, level.Recovery},
		{&StartStanding{Held: true, JobJson: []byte(`{"keep":1}`)}, level.Recovery},
		{&StartStanding{Rerun: true}, level.Recovery},
		{&RegionSilent{Blocked: true}, level.Recovery},
		{&StartStanding{Failed: true}, level.Recovery},
		{&StartStanding{Reads: []string{"r"}}, level.Recovery},
		{&DeleteRun{Release: []string{"r"}}, level.Recovery},

		// A field of a lower level does not hide the level of the job.
		{&RegisterJob{JobJson: untraced}, level.Traces},
		{&RegisterJob{JobJson: untraced, Submitter: "s"}, level.Traces},
		{&WriteStanding{JobJson: untraced, Submitter: "s"}, level.Traces},
		{&WriteStanding{JobJson: untraced, Management: true}, level.Traces},
		{&StartStanding{JobJson: untraced, Submitter: "s"}, level.Traces},
		{&StartStanding{JobJson: untraced, Held: true}, level.Traces},
		{&StartStanding{JobJson: untraced, Failed: true}, level.Traces},
	} {
		c := NewCommand(tt.body)
		if got, _ := c.RequiredLevel(); got != tt.want {
			t.Errorf("%v: got level %d, want %d", c, got, tt.want)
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
