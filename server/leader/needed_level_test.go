package leader

import (
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
)

// TestLevelIsCheckedFirst: whatever the first release does not know stays out of a log of the first level.
func TestLevelIsCheckedFirst(t *testing.T) {
	for name, c := range map[string]*fsm.Command{
		"region":       {Body: &fsm.Command_RegisterNode{RegisterNode: &fsm.RegisterNode{Region: "eu"}}},
		"home":         {Body: &fsm.Command_RegisterJob{RegisterJob: &fsm.RegisterJob{Home: "eu"}}},
		"share":        {Body: &fsm.Command_RegisterJob{RegisterJob: &fsm.RegisterJob{Share: &fsm.Share{}}}},
		"global token": {Body: &fsm.Command_WriteAcl{WriteAcl: &fsm.WriteACL{PutTokens: []*fsm.ACLToken{{}, {Global: true}}}}},
		"rules":        {Body: &fsm.Command_FollowAccess{FollowAccess: &fsm.FollowAccess{}}},
		"assign":       {Body: &fsm.Command_ChangeShare{ChangeShare: &fsm.ChangeShare{}}},
		"silent":       {Body: &fsm.Command_RegionSilent{RegionSilent: &fsm.RegionSilent{}}},
		"remove":       {Body: &fsm.Command_RemoveRegion{RemoveRegion: &fsm.RemoveRegion{}}},
		"accept":       {Body: &fsm.Command_AcceptRegion{AcceptRegion: &fsm.AcceptRegion{}}},
	} {
		if needs, what := neededBy(c, level.First); needs != level.Regions || what == "" {
			t.Errorf("%s may get into the log", name)
		}
	}
	for _, c := range []*fsm.Command{
		{Body: &fsm.Command_RegisterNode{RegisterNode: &fsm.RegisterNode{}}},
		{Body: &fsm.Command_RegisterJob{RegisterJob: &fsm.RegisterJob{}}},
		{Body: &fsm.Command_WriteAcl{WriteAcl: &fsm.WriteACL{PutTokens: []*fsm.ACLToken{{}}}}},
		{Body: &fsm.Command_RaiseLevel{RaiseLevel: &fsm.RaiseLevel{}}},
	} {
		if needs, what := neededBy(c, level.First); needs != level.First {
			t.Errorf("%v waits for %s", c, what)
		}
	}
	items := &fsm.Command{Body: &fsm.Command_RegisterJob{RegisterJob: &fsm.RegisterJob{JobJson: []byte(`{"split":{"each":true}}`)}}}
	for is, want := range []uint32{level.First: level.Items, level.Regions: level.Items, level.Items: level.Items,
		level.Starts: level.Items, level.Newest: level.First} {
		if needs, _ := neededBy(items, uint32(is)); needs != want {
			t.Errorf("at level %d, a job with items needs level %d, want %d", is, needs, want)
		}
	}
	for _, c := range []*fsm.Command{
		{Body: &fsm.Command_WriteStanding{WriteStanding: &fsm.WriteStanding{JobJson: []byte(`{"trigger":{}}`)}}},
		{Body: &fsm.Command_StartStanding{StartStanding: &fsm.StartStanding{Data: []*fsm.InputDigest{{}}}}},
	} {
		if needs, _ := neededBy(c, level.Items); needs != level.Starts {
			t.Errorf("%v needs level %d", c, needs)
		}
	}
}

// TestStandingNeedsRecovery: servers of version 0.2 would halt at these commands, or could not start these jobs as leaders.
func TestStandingNeedsRecovery(t *testing.T) {
	var commands []*fsm.Command
	for _, job := range []string{`{"trigger":{"when":"_SUCCESS"}}`, `{"periodic":{"cron":"0 0 L * *"},"keep":1}`} {
		commands = append(commands, &fsm.Command{Body: &fsm.Command_WriteStanding{WriteStanding: &fsm.WriteStanding{JobJson: []byte(job)}}})
	}
	for _, c := range []*fsm.StartStanding{
		{Held: true, JobJson: []byte(`{"keep":1}`)}, {Rerun: true}, {Failed: true}, {Reads: []string{"r"}},
	} {
		commands = append(commands, &fsm.Command{Body: &fsm.Command_StartStanding{StartStanding: c}})
	}
	for _, c := range commands {
		if got, _ := neededBy(c, level.Starts); got != level.Recovery {
			t.Errorf("%v: got level %d, want %d", c, got, level.Recovery)
		}
	}
}
