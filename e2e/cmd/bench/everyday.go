package main

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

const (
	everydayPairs = 3
	everydayDisk  = 10e9 // B: the largest input, and its copies in the state, in -o and by the baseline

	// inputAge lets new inputs age. Sheaf does not trust the times of a file that has only just changed.
	inputAge = 2100 * time.Millisecond
)

// everydayRow is a command and its baseline. Its scripts are for bash, and run in a directory of their own, with the home directory
// ./home. $n and $size are the row's numbers at the current scale, and $pair counts the pairs.
type everydayRow struct {
	key, name string
	goal      float64 // the highest ratio of wall times; 0 for none
	n, size   int     // items, and the bytes or lines of one
	pairs     int     // 0 for everydayPairs
	service   service // nil for none

	job       string // the content of job.hcl
	setup     string // runs once
	reset     string // runs before each pair; "" for forgetAll
	own, peer string
	check     string // compares the results of the last pair

	// rules is a Makefile that does the same work. With timesUnchanged, own is also timed when nothing has changed, beside make.
	rules          string
	timesUnchanged bool
	unchangedGoal  float64 // 0 for none

	showsBytes bool // its commands' reads and writes are figures too
	writesGoal float64
}

// service starts something that a row needs, and adds its address to the row's environment.
type service func(*everydayRun, context.Context) (stop func() error, err error)

// everydayRun is a row that is being measured.
type everydayRun struct {
	shellBench
	work   string // the row's directory
	env    []string
	asRoot bool // for the row's own command, and to remove what it wrote
}

// everyday times the commands that users type most, each beside what they would type without Sheaf.
func (b *bench) everyday(ctx context.Context) error {
	if need := int64(b.scale * everydayDisk); diskFree(b.root) < need {
		return fmt.Errorf("%s has less than %d MB free: choose another directory with -dir", b.root, need/1e6)
	}
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if _, err := measureCommand(exec.CommandContext(ctx, "bash", "-ec", addShellTools+buildImage, s.dir)); err != nil {
		return err
	}
	var failed error
	for _, row := range everydayRows {
		r := &everydayRun{shellBench: s, work: filepath.Join(s.dir, row.key)}
		row.key, row.name = "everyday."+row.key, "everyday: "+row.name
		if err := errors.Join(r.measureRow(ctx, row), os.RemoveAll(r.work)); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", row.name, err))
		}
		if ctx.Err() != nil {
			return errors.Join(failed, ctx.Err())
		}
	}
	return failed
}

func (r *everydayRun) measureRow(ctx context.Context, row everydayRow) (err error) {
	if !strings.Contains(row.key, r.rowKey) {
		return nil
	}
	n := max(min(row.n, 3), r.scaled(row.n)) // more tasks than slots at any scale
	r.env = []string{"PATH=" + r.dir + ":" + os.Getenv("PATH"), "HOME=" + filepath.Join(r.work, "home"), "LANG=C.UTF-8",
		"SHELL=/bin/bash", "SHEAF_ENGINE=none", "n=" + strconv.Itoa(n), "size=" + strconv.Itoa(r.scaled(row.size))}
	create := r.command(ctx, `mkdir -p "$0"/{home,texts} && cd "$0" && echo "$1" >job.hcl && echo "$2" >Makefile`)
	create.Args = append(create.Args, r.work, row.job, "SHELL = bash\n.SECONDARY:\n"+row.rules)
	if _, err := measureCommand(create); err != nil {
		return err
	}
	if row.service != nil {
		stop, startErr := row.service(r, ctx)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, stop()) }()
	}
	if _, err := measureCommand(r.script(ctx, row.setup, false)); err != nil {
		return err
	}
	time.Sleep(time.Duration(r.scale * float64(inputAge)))
	if err := r.compareRow(ctx, row); err != nil {
		return err
	}
	if row.showsBytes {
		return r.addIOBytes(ctx, row)
	}
	if !row.timesUnchanged {
		return nil
	}
	if _, err := measureCommand(r.script(ctx, runMake, false)); err != nil {
		return err
	}
	time.Sleep(time.Duration(r.scale * float64(inputAge)))
	return r.compareRow(ctx, everydayRow{key: row.key + ".unchanged", name: row.name + ", unchanged", goal: row.unchangedGoal,
		pairs: localPairs, reset: keepAll, own: row.own, peer: runMake, check: row.check})
}

// compareRow times a row's two commands, checks their results and adds the figure.
func (r *everydayRun) compareRow(ctx context.Context, row everydayRow) error {
	pairs := max(2, r.scaled(cmp.Or(row.pairs, everydayPairs)))
	ratio, detail, err := comparePairs(pairs, func(i int) (own, peer *exec.Cmd, err error) {
		if row.reset != keepAll { // otherwise the command stays the same too
			r.env = append(r.env, "pair="+strconv.Itoa(i))
		}
		_, err = measureCommand(r.script(ctx, cmp.Or(row.reset, forgetAll), r.asRoot))
		return r.script(ctx, row.own, r.asRoot), r.script(ctx, row.peer, false), err
	})
	if err == nil {
		_, err = measureCommand(r.script(ctx, row.check, r.asRoot))
	}
	if err == nil {
		r.add(Figure{Key: row.key, Name: row.name, Value: ratio, Unit: "x", Target: row.goal, AtMost: true, Detail: detail})
	}
	return err
}

// script returns a command that runs in the row's directory, and ends at the first error.
func (r *everydayRun) script(ctx context.Context, text string, asRoot bool) *exec.Cmd {
	cmd := r.command(ctx, "set -eo pipefail; "+text)
	cmd.Dir, cmd.Env, cmd.WaitDelay = r.work, append(cmd.Env, r.env...), time.Second
	if asRoot {
		cmd.SysProcAttr, cmd.Env = nil, append(cmd.Env, "HOME="+r.root, "TMPDIR="+r.root)
	}
	return cmd
}

// serveHTTPS serves the row's directory at $web. Sheaf and curl trust its certificate.
func (r *everydayRun) serveHTTPS(context.Context) (func() error, error) {
	web, ca := httptest.NewTLSServer(http.FileServer(http.Dir(r.work))), filepath.Join(r.work, "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o644); err != nil {
		web.Close()
		return nil, err
	}
	r.env = append(r.env, "web="+web.URL, "SSL_CERT_FILE="+ca, "CURL_CA_BUNDLE="+ca)
	return func() error { web.Close(); return nil }, nil
}

// serveCluster starts the user's own `agent dev` at $SHEAF_ADDR.
func (r *everydayRun) serveCluster(ctx context.Context) (func() error, error) {
	const line = `exec agent dev -data-dir "$PWD/dev" -http-port 0 -rpc-port 0 -gossip-port 0 -log-level error`
	dev, err := harness.StartProcess(r.script(ctx, line, false), filepath.Join(r.work, "dev.log"))
	if err != nil {
		return nil, err
	}
	address, err := dev.WaitReady(ctx)
	if err != nil {
		return nil, errors.Join(err, dev.Stop())
	}
	r.env = append(r.env, "SHEAF_ADDR="+address)
	return dev.Stop, nil
}

// serveContainerd starts a containerd, which only root can use.
func (r *everydayRun) serveContainerd(context.Context) (func() error, error) {
	daemon, err := containerdtest.Start()
	if err != nil {
		return nil, fmt.Errorf("start containerd: %w", err)
	}
	r.env, r.asRoot = append(r.env, "CONTAINERD_ADDRESS="+daemon.Address), true
	return daemon.Stop, nil
}
