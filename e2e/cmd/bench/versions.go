package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	versionsBytes = 1 << 30 // of the inputs whose reading is counted

	// The targets leave room for what any command reads, such as its libraries.
	firstReadTarget, unchangedReadTarget = 1.05, 0.01
	firstTaskTarget                      = 2

	taskBytesPerSecond = 100e6
	// countRead uses the counters of the shell, which include those of the children that it has waited for.
	countRead = `awk '/^rchar/ { r = $2 } /^wchar/ { w = $2 } END { printf "%.0f", (r > w ? r - w : 1) }' /proc/$$/io; true`

	firstTaskFiles, firstTaskPairs = 200, 5
	firstTaskLarge, firstTaskSmall = 100_000_000, 100_000 // B of each file

	// versionsJob reads a byte of each file. Its tasks print when they have begun, and then leave Sheaf time to read beside them.
	versionsJob = `job "j" {
  input "in" { source = "in" }
  split { glob = "*" }
  shell = "date +%s%N; head -c 1 ${item.path} >/dev/null; sleep $pause"
}`
)

// versions measures how much of the inputs Sheaf reads to tell whether they have changed, and whether the first task waits for that.
func (b *bench) versions(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	r := &everydayRun{shellBench: s, work: filepath.Join(s.dir, "work")}
	r.env = []string{"PATH=" + r.dir + ":" + os.Getenv("PATH"), "HOME=" + filepath.Join(r.work, "home"), "SHEAF_ENGINE=none", "pause=0"}
	if _, err := s.measure(ctx, "mkdir -p work/{home,texts}; echo '"+versionsJob+"' >work/job.hcl"); err != nil {
		return err
	}
	const resume, job = `agent run 'in/*' -resume -- 'head -c 1 {}; sleep $pause'`, "agent run job.hcl"
	for _, c := range []struct {
		key, name, line string
		size            int
	}{
		{"resume.small", "-resume over files of 4 MiB", resume, 4 << 20},
		{"resume.large", "-resume over files of 64 MiB", resume, 64 << 20},
		{"job.medium", "a job over files of 4 MiB", job, 4 << 20},
		{"job.large", "a job over files of 64 MiB", job, 64 << 20},
	} {
		if err := r.countReading(ctx, "versions."+c.key, c.name, c.line, c.size); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return r.compareFirstTasks(ctx)
}

// countReading adds the bytes that a first and an unchanged run read, relative to the size of the inputs. Without root, a job
// copies some inputs for its tasks. That is counted by what it writes, and left out.
func (r *everydayRun) countReading(ctx context.Context, key, name, line string, size int) error {
	n := max(2, r.scaled(versionsBytes/size))
	setup := fmt.Sprintf("%s; rm -rf in; mkdir in; head -c %d /dev/urandom | split -b %d - in/", forgetAll, n*size, size)
	if _, err := measureCommand(r.script(ctx, setup, false)); err != nil {
		return err
	}
	for _, run := range []struct {
		key, name string
		target    float64
	}{{key, "a first run", firstReadTarget}, {key + ".unchanged", "an unchanged run", unchangedReadTarget}} {
		read, err := r.printedNumber(ctx, fmt.Sprintf("pause=%.3f %s >/dev/null; %s", float64(size)/taskBytesPerSecond, line, countRead))
		if err != nil {
			return err
		}
		r.add(Figure{Key: run.key, Name: fmt.Sprintf("%s: the bytes that %s reads, in times the inputs", name, run.name),
			Value: float64(read) / float64(n*size), Unit: "x", Target: run.target, AtMost: true})
	}
	return nil
}

// compareFirstTasks adds the time until the first task of a job over 20 GB, relative to one over 20 MB.
func (r *everydayRun) compareFirstTasks(ctx context.Context) error {
	var waits [2][]time.Duration
	for range max(2, r.scaled(firstTaskPairs)) {
		for i, size := range []int{firstTaskLarge, firstTaskSmall} {
			// Sparse files take as long to hash as others, and need no disk.
			setup := fmt.Sprintf("%s; rm -rf in; mkdir in; truncate -s %d in/{1..%d}", forgetAll, size, max(2, r.scaled(firstTaskFiles)))
			if _, err := measureCommand(r.script(ctx, setup, false)); err != nil {
				return err
			}
			start := time.Now()
			first, err := r.printedNumber(ctx, "agent run job.hcl | sort -n | sed -n 1p")
			if err != nil {
				return err
			}
			waits[i] = append(waits[i], time.Unix(0, first).Sub(start))
		}
	}
	large, small := median(waits[0]).Seconds(), median(waits[1]).Seconds()
	r.add(Figure{Key: "versions.start", Name: "the first task of a job over 20 GB, in times one over 20 MB", Value: large / small,
		Unit: "x", Target: firstTaskTarget, AtMost: true, Detail: fmt.Sprintf("medians of %.3f s and %.3f s", large, small)})
	return nil
}

func (r *everydayRun) printedNumber(ctx context.Context, script string) (int64, error) {
	var stderr strings.Builder
	cmd := r.script(ctx, script, false)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("%s: %w: %s", cmd, err, tail(stderr.String()))
	}
	return strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
}
