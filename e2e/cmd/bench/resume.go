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

	portableTarget, freshCopyTarget = 1.3, 1.5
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
	return b.resumePortable(ctx, dir)
}

// resumePortable compares -portable with a plain -resume. dir has finished items, and their state.
func (b *bench) resumePortable(ctx context.Context, dir string) error {
	other := dir + "-copy"
	defer os.RemoveAll(other)
	// The copy of the state keeps its origin, and becomes portable.
	const (
		resume   = `XDG_STATE_HOME=$PWD/.$1 "$0" run '*.log' -resume $2 -- wc -c 2>&1 >/dev/null | grep -q ' 0 to run'`
		prepare  = `cp -a .state .portable && ` + resume
		copyTo   = `rm -rf "$1" && mkdir "$1" && find . -maxdepth 1 '(' -name '*.log' -o -name .sheaf-state ')' -exec cp -rt "$1" {} +`
		readOnce = `find . -name '*.log' -exec cat {} + >/dev/null`
	)
	var err error
	measure := func(dir, script string, args ...string) float64 {
		cmd := exec.CommandContext(ctx, "sh", append([]string{"-c", script, b.binary}, args...)...)
		start := time.Now()
		if cmd.Dir = dir; err == nil {
			if out, runErr := cmd.CombinedOutput(); runErr != nil {
				err = fmt.Errorf("%s: %w: %s", cmd, runErr, tail(string(out)))
			}
		}
		return time.Since(start).Seconds()
	}
	measure(dir, prepare, "portable", "-portable")
	var unchanged, fresh []float64
	for range resumeRepeats {
		plain := measure(dir, resume, "state")
		unchanged = append(unchanged, measure(dir, resume, "portable", "-portable")/plain)
		measure(dir, copyTo+" && sync -f .", other)
		reading := measure(other, readOnce)
		fresh = append(fresh, (measure(other, resume, "portable", "-portable")-reading)/plain)
	}
	if err != nil {
		return err
	}
	slices.Sort(unchanged)
	slices.Sort(fresh)
	b.add(Figure{Key: "run.resume.portable", Name: "agent run -resume -portable, unchanged, in times a plain one", Unit: "x",
		Value: quantile(unchanged, 0.5), Target: portableTarget, AtMost: true})
	b.add(Figure{Key: "run.resume.copy", Name: "the first in a fresh copy, less reading the files once, in times a plain one", Unit: "x",
		Value: quantile(fresh, 0.5), Target: freshCopyTarget, AtMost: true})
	return nil
}
