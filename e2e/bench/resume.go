package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

const (
	resumeItems   = 100_000
	resumeRepeats = 3
	resumeTarget  = 4   // s
	stateTarget   = 300 // MB for a million items
)

// resume measures `agent run -resume` when all items are finished. Each had a traced task of its own, whose stdout is replayed.
func (b *bench) resume(ctx context.Context) error {
	items := b.scaled(resumeItems)
	dir, err := b.writeLogFiles("resume", items, 100)
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var first []byte
	var seconds []float64
	for i := range 1 + resumeRepeats {
		cmd := exec.CommandContext(ctx, b.binary, "run", "*.log", "-resume", "--", "wc", "-c")
		var stderr bytes.Buffer
		cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "XDG_STATE_HOME="+filepath.Join(dir, ".state")), &stderr
		start := time.Now()
		stdout, err := cmd.Output()
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w: %s", cmd, err, tail(stderr.String()))
		case i == 0:
			first = stdout
		case !bytes.Equal(stdout, first) || bytes.Count(stdout, []byte("\n")) != items:
			return fmt.Errorf("%s: its stdout is not that of the first run", cmd)
		default:
			seconds = append(seconds, time.Since(start).Seconds())
		}
	}
	slices.Sort(seconds)
	b.add(Figure{Key: "run.resume", Name: "agent run -resume of 100,000 traced items", Value: quantile(seconds, 0.5), Unit: "s",
		Target: b.timeTarget(resumeTarget), AtMost: true})
	journals, _ := filepath.Glob(filepath.Join(dir, ".state/sheaf/runs/*/journal")) // the pattern is valid
	if len(journals) != 1 {
		return fmt.Errorf("found %d journals instead of one", len(journals))
	}
	info, err := os.Stat(journals[0])
	if err != nil {
		return err
	}
	b.add(Figure{Key: "run.resume.state", Name: "agent run -resume: the journal, scaled to a million traced items",
		Value: float64(info.Size()) / float64(items), Unit: "MB", Target: stateTarget, AtMost: true})
	return nil
}
