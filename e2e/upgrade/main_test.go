package upgrade

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/build"
	"github.com/sheaf-run/agent/e2e/trial"
)

// The programs of this version.
var (
	current       string // the agent
	currentReplay string // testdata/replay
)

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "sheaf-upgrade-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		current, currentReplay = filepath.Join(dir, "agent"), filepath.Join(dir, "replay")
		if err := errors.Join(build.Program(current, build.Agent), build.Program(currentReplay, "./testdata/replay")); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		for _, r := range releases {
			if r.agent, r.replay, err = r.build(); err != nil {
				fmt.Fprintln(os.Stderr, err)
				return 1
			}
		}
		return m.Run()
	}())
}

// pause waits for the next poll, or until ctx ends.
func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(trial.PollEvery):
	}
}
