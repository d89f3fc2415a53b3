package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	pipeBlocks    = 1_000
	pipeBlockSize = 1_000_000 // B
	pipeLine      = "2026-03-01 10:00:00 GET /item/123456789 200 123ms\n"
	pipeUser      = 65534 // nobody
)

// pipe compares `agent run -pipe` with `parallel --pipepart`: whole commands that count the lines of a cached file, without root.
func (b *bench) pipe(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "sheaf-bench-pipe-") // nobody cannot enter b.root
	if err != nil {
		return fmt.Errorf("create a directory: %w", err)
	}
	defer os.RemoveAll(dir)
	lines, err := b.preparePipe(dir)
	if err != nil {
		return err
	}
	commands := [2][]string{
		{"./agent", "run", "big.log", "-pipe", "-j", "2", "--", "wc", "-l"},
		{"parallel", "--will-cite", "-k", "-j2", "--pipepart", "--block", "-1", "-a", "big.log", "wc", "-l"}, // its fastest size
	}
	var ratios []float64
	var total [2]time.Duration
	pairs := max(2, b.scaled(localPairs))
	for i := range pairs {
		var took [2]time.Duration
		for _, side := range []int{i % 2, 1 - i%2} {
			if took[side], err = countLines(ctx, dir, commands[side], lines); err != nil {
				return err
			}
			total[side] += took[side]
		}
		ratios = append(ratios, took[1].Seconds()/took[0].Seconds())
	}
	slices.Sort(ratios)
	b.add(Figure{
		Key: "pipe", Name: "1 GB piped into wc -l, vs. GNU parallel", Value: quantile(ratios, 0.5), Unit: "x", Target: 1,
		Detail: fmt.Sprintf("median of %d pairs, from %.2f to %.2f; on average %.2f s, parallel --pipepart %.2f s", pairs, ratios[0],
			ratios[pairs-1], total[0].Seconds()/float64(pairs), total[1].Seconds()/float64(pairs)),
	})
	return nil
}

// preparePipe writes the file and the binary to a directory that every user may use, and returns the number of lines.
func (b *bench) preparePipe(dir string) (lines int, err error) {
	binary, err := os.ReadFile(b.binary)
	if err != nil {
		return 0, fmt.Errorf("read the binary: %w", err)
	}
	f, err := os.Create(filepath.Join(dir, "big.log"))
	if err != nil {
		return 0, fmt.Errorf("create the file: %w", err)
	}
	block := bytes.Repeat([]byte(pipeLine), pipeBlockSize/len(pipeLine))
	for i := 0; i < b.scaled(pipeBlocks) && err == nil; i++ {
		_, err = f.Write(block)
		lines += pipeBlockSize / len(pipeLine)
	}
	return lines, errors.Join(err, f.Sync(), f.Chmod(0o644), f.Close(), os.WriteFile(filepath.Join(dir, "agent"), binary, 0o755),
		os.Chmod(dir, 0o777))
}

// countLines runs a command that prints numbers of lines, and checks their sum.
func countLines(ctx context.Context, dir string, argv []string, want int) (time.Duration, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr, cmd.Env = dir, &stderr, []string{"PATH=/usr/bin:/bin", "HOME=" + dir, "TMPDIR=" + dir}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: pipeUser, Gid: pipeUser}}
	}
	start := time.Now()
	out, err := cmd.Output()
	took := time.Since(start)
	if err != nil {
		return 0, fmt.Errorf("%s: %w: %s", cmd, err, tail(stderr.String()))
	}
	got := 0
	for _, field := range strings.Fields(string(out)) {
		n, _ := strconv.Atoi(field) // the sum shows an error
		got += n
	}
	if got != want {
		return 0, fmt.Errorf("%s counts %d lines instead of %d", cmd, got, want)
	}
	return took, nil
}
