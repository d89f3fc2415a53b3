package upgrade

import (
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/harness"
	"github.com/sheaf-run/agent/internal/needs"
)

// currentReplay is testdata/replay, built with the state machine of this tree.
var currentReplay string

func TestMain(m *testing.M) {
	for _, r := range releases {
		needs.RequireForPackage(needs.CheckHistory(r.commit))
	}
	harness.Suite{Setup: func() (err error) {
		for _, r := range releases {
			if r.agent, r.replay, err = r.build(); err != nil {
				return err
			}
		}
		currentReplay = filepath.Join(harness.Dir, "replay")
		return harness.Build(currentReplay, "./testdata/replay")
	}}.Main(m)
}
