package upgrade

import (
	"log"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// currentReplay is testdata/replay, built with the state machine of this tree.
var currentReplay string

func TestMain(m *testing.M) {
	var err error
	if releases, err = selectReleases(os.Getenv(releasesVariable)); err != nil {
		log.Fatal(err)
	}
	for _, r := range releases { // before the suite leaves the network, which a build may need
		needs.RequireForPackage(needs.CheckRoot(), needs.CheckHistory(r.commit))
		if r.agent, r.replay, err = r.build(); err != nil {
			log.Fatal(err)
		}
	}
	harness.Suite{Root: true, OwnNetwork: true, Setup: func() error {
		currentReplay = filepath.Join(harness.Dir, "replay")
		return harness.Build(currentReplay, "./testdata/replay")
	}}.Main(m)
}
