package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

const (
	uploadMiB      = 1024
	uploadFiles    = 20_000
	uploadFileSize = 2000
	uploadRounds   = 3
)

// upload compares first uploads with rsync to a daemon on loopback, and a repeated one with find.
func (b *bench) upload(ctx context.Context) error {
	a, err := b.startCombined(ctx, mockOnly)
	if err != nil {
		return err
	}
	defer a.stop()
	dir := filepath.Join(b.root, "upload")
	defer os.RemoveAll(dir)
	daemon, url, err := startRsync(ctx, dir)
	if err != nil {
		return err
	}
	defer func() { _ = daemon.Stop() }()
	send := func(tree, round string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, b.binary, "input", "upload", tree)
		cmd.Env = append(os.Environ(), "SHEAF_ADDR="+a.address, "XDG_CACHE_HOME="+filepath.Join(dir, "cache"+round))
		return cmd
	}
	var tree, round string
	for _, c := range []struct {
		key, name   string
		files, size int
		target      float64
	}{
		{"upload.large", "first upload of 1 GiB", 1, b.scaled(uploadMiB) << 20, 0.7},
		{"upload.small", "first upload of 20,000 small files", b.scaled(uploadFiles), uploadFileSize, 1},
	} {
		ratio, detail, err := comparePairs(uploadRounds, func(i int) (own, peer *exec.Cmd, err error) {
			tree, round = filepath.Join(dir, "tree"), strconv.Itoa(i)
			err = errors.Join(os.RemoveAll(filepath.Join(dir, "rsync/tree")), writeRandomTree(tree, c.files, c.size)) // all is new to both
			return send(tree, round), exec.CommandContext(ctx, "rsync", "-a", tree, url), err
		})
		if err != nil {
			return err
		}
		b.add(Figure{Key: c.key, Name: c.name, Value: 1 / ratio, Unit: "x", Target: c.target, Limit: 1, LimitName: "rsync", Detail: detail})
	}
	ratio, detail, err := comparePairs(max(3, b.scaled(localPairs)), func(int) (own, peer *exec.Cmd, err error) {
		return send(tree, round), exec.CommandContext(ctx, "find", tree, "-printf", `%p %s %T@\n`), nil
	})
	if err != nil {
		return err
	}
	b.add(Figure{Key: "upload.again", Name: "the same upload again, in times find -printf", Value: ratio, Unit: "x", Target: 2,
		AtMost: true,
		Detail: detail})
	return nil
}

// comparePairs runs pairs of commands in alternating order, and returns the median of own's time divided by peer's.
func comparePairs(n int, pair func(i int) (own, peer *exec.Cmd, err error)) (ratio float64, detail string, err error) {
	var ratios []float64
	var times [2][]time.Duration
	for i := range n {
		var commands [2]*exec.Cmd
		if commands[0], commands[1], err = pair(i); err != nil {
			return 0, "", err
		}
		for _, k := range []int{i % 2, 1 - i%2} {
			syscall.Sync() // neither pays for what the other has left in the page cache
			start := time.Now()
			if _, err := measureCommand(commands[k]); err != nil {
				return 0, "", fmt.Errorf("%s: %w", commands[k], err)
			}
			times[k] = append(times[k], time.Since(start))
		}
		ratios = append(ratios, times[0][i].Seconds()/times[1][i].Seconds())
	}
	slices.Sort(ratios)
	return quantile(ratios, 0.5), fmt.Sprintf("median of %d pairs: %.3f s, and %.3f s for the peer", n, median(times[0]).Seconds(),
		median(times[1]).Seconds()), nil
}

// writeRandomTree replaces a directory by files with random contents, 400 in each subdirectory.
func writeRandomTree(dir string, files, size int) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	for i := range files {
		name := filepath.Join(dir, strconv.Itoa(i/400), strconv.Itoa(i))
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		f, err := os.Create(name)
		if err != nil {
			return err
		}
		_, err = io.CopyN(f, rand.Reader, int64(size))
		if closeErr := f.Close(); err != nil || closeErr != nil {
			return fmt.Errorf("write %s: %w", name, errors.Join(err, closeErr))
		}
	}
	return nil
}

// startRsync starts a daemon on loopback that stores below dir, and returns its URL.
func startRsync(ctx context.Context, dir string) (*harness.Process, string, error) {
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, "", err
	}
	store, config, port := filepath.Join(dir, "rsync"), filepath.Join(dir, "rsyncd.conf"), strconv.Itoa(ports.HTTP)
	settings := fmt.Sprintf("use chroot = no\nreverse lookup = no\n[store]\npath = %s\nread only = no\n", store)
	if os.Getuid() == 0 {
		settings += "uid = 0\ngid = 0\n"
	}
	if err := errors.Join(os.MkdirAll(store, 0o700), os.WriteFile(config, []byte(settings), 0o600)); err != nil {
		return nil, "", err
	}
	daemon, err := harness.StartProcess(exec.Command("rsync", "--daemon", "--no-detach", "--address=127.0.0.1", "--port="+port,
		"--config="+config, "--log-file="+filepath.Join(dir, "rsyncd.log")), filepath.Join(dir, "rsync.log"))
	if err != nil {
		return nil, "", err
	}
	err = harness.Poll(ctx, 10*time.Millisecond, func() (bool, error) {
		if !daemon.Running() {
			return false, fmt.Errorf("the daemon of rsync has exited: %s", daemon.Tail())
		}
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil && conn.Close() == nil, nil
	})
	if err != nil {
		daemon.Kill()
	}
	return daemon, "rsync://127.0.0.1:" + port + "/store/", err
}
