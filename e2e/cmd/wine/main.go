// Wine runs the Windows program's commands against an agent on this machine. It needs root, sshd, and the Debian packages
// wine64 and binutils-mingw-w64-x86-64.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func main() {
	agent := flag.String("agent", "bin/agent", "the agent's binary")
	flag.Parse()
	if err := run(context.Background(), *agent); err != nil {
		fmt.Fprintln(os.Stderr, "wine:", err)
		os.Exit(1)
	}
}

// windows is a Windows machine next to a running agent.
type windows struct {
	dir     string // the working directory of the commands
	program string
	env     []string
}

func run(ctx context.Context, agent string) error {
	agent, err := filepath.Abs(agent)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "sheaf-wine-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	w := windows{dir: dir, program: filepath.Join(dir, "agent.exe")}
	fmt.Println("building the program for Windows …")
	if err := w.build(ctx, "agent"); err != nil {
		return err
	}
	cmd := exec.Command(agent, "dev", "-http-port", "0", "-rpc-port", "0", "-gossip-port", "0")
	cmd.Dir = dir
	dev, err := harness.StartProcess(cmd, filepath.Join(dir, "agent.log"))
	if err != nil {
		return err
	}
	defer func() { _ = dev.Stop() }()
	address, err := harness.Call(dev.WaitReady)
	if err != nil {
		return err
	}
	w.env = append(os.Environ(), "SHEAF_ADDR="+address, "WINEPREFIX="+filepath.Join(dir, "prefix"), "WINEDEBUG=-all")
	if err := w.install(ctx); err != nil {
		return err
	}
	var failed []error
	for _, s := range steps {
		failed = append(failed, w.expect(ctx, s))
	}
	for _, result := range []string{"run", "prefix/drive_c/" + longPath} {
		failed = append(failed, check(filepath.Join(dir, result)))
	}
	return errors.Join(append(failed, w.expectFiles(returned), w.via(ctx, agent))...)
}

// build builds a program below this directory.
func (w windows) build(ctx context.Context, name string) error {
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-tags", "hashicorpmetrics", "-ldflags", "-s -w -checklinkname=0", "-o",
		filepath.Join(w.dir, name+".exe"), "./e2e/cmd/wine/"+name)
	build.Env = append(os.Environ(), "GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

func (w windows) expect(ctx context.Context, s step) error {
	out, code := w.command(ctx, s.args...)
	fmt.Printf("%d  agent %s\n", code, strings.Join(s.args, " "))
	if code != s.code || !strings.Contains(out, s.want) {
		return fmt.Errorf("agent %s: exit code %d, want %d with %q\n%s", strings.Join(s.args, " "), code, s.code, s.want, out)
	}
	return nil
}

func (w windows) expectFiles(contents map[string]string) (err error) {
	for name, want := range contents {
		if got, _ := os.ReadFile(filepath.Join(w.dir, name)); string(got) != want { // a missing file differs too
			err = errors.Join(err, fmt.Errorf("%s: got %q, want %q", name, got, want))
		}
	}
	return err
}

// install sets up Windows. Wine 8 lacks a library from which Go reads random numbers: another one has the same function
// under another name.
func (w windows) install(ctx context.Context) error {
	library := "prefix/drive_c/windows/system32/bcryptprimitives.dll"
	definition := "LIBRARY bcryptprimitives.dll\nEXPORTS\n  ProcessPrng = advapi32.SystemFunction036\n"
	if err := errors.Join(
		os.WriteFile(filepath.Join(w.dir, "random.def"), []byte(definition), 0o600),
		os.MkdirAll(filepath.Join(w.dir, "up/sub"), 0o700),
		os.WriteFile(filepath.Join(w.dir, "up/sub/tool"), []byte("#!/bin/sh\necho uploaded\n"), 0o600),
		os.WriteFile(filepath.Join(w.dir, "pipeline.hcl"), []byte(pipeline), 0o600),
		os.WriteFile(filepath.Join(w.dir, "empty.s"), nil, 0o600),
		os.WriteFile(filepath.Join(w.dir, "job.hcl"), []byte(strings.ReplaceAll(job, "\n", "\r\n")), 0o600),
	); err != nil {
		return err
	}
	for _, line := range [][]string{
		{"wine", "wineboot", "--init"},
		{"x86_64-w64-mingw32-as", "-o", "empty.o", "empty.s"},
		{"x86_64-w64-mingw32-ld", "-shared", "-e", "0", "-o", library, "random.def", "empty.o"},
	} {
		cmd := exec.CommandContext(ctx, line[0], line[1:]...)
		cmd.Dir, cmd.Env = w.dir, w.env
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", line[0], err, out)
		}
	}
	return nil
}

// command runs a command of the Windows program, and returns its output and exit code.
func (w windows) command(ctx context.Context, args ...string) (string, int) {
	cmd := exec.CommandContext(ctx, "wine", append([]string{w.program}, args...)...)
	cmd.Dir, cmd.Env = w.dir, w.env
	if !slices.Contains(args, "-via") { // it rejects a pipe
		cmd.Stdin = strings.NewReader(job)
	}
	out, err := cmd.CombinedOutput()
	if err != nil && cmd.ProcessState == nil {
		return err.Error(), -1
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// check compares a result's files with their digests.
func check(dir string) error {
	content, err := os.ReadFile(filepath.Join(dir, "manifest.json"))
	if err != nil {
		return err
	}
	var list struct {
		Files []struct{ Path, Original, SHA256, Link string }
	}
	if err := json.Unmarshal(content, &list); err != nil {
		return fmt.Errorf("read manifest.json: %w", err)
	}
	renamed := 0
	for _, f := range list.Files {
		if f.Original != "" {
			renamed++
		}
		if f.Link != "" {
			continue
		}
		b, err := os.ReadFile(filepath.Join(dir, f.Path))
		if sum := sha256.Sum256(b); err != nil || hex.EncodeToString(sum[:]) != f.SHA256 {
			return fmt.Errorf("%s (%s) has another content than in the result: %w", f.Path, f.Original, err)
		}
	}
	if renamed != 4 { // con/aux.txt, con/a:b?, con/Same, con/same
		return fmt.Errorf("%d files were renamed, want 4:\n%s", renamed, content)
	}
	return nil
}
