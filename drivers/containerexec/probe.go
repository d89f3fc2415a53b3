package containerexec

import (
	"context"
	"errors"
	"fmt"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/drivers/internal/kernel"
	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/sheaf"
)

// probeTimeout bounds the start of an empty container, which takes a fraction of a second.
const probeTimeout = 30 * time.Second

// Probe returns why the driver cannot start a container, or nil. Only starting one shows that: AppArmor, for one, decides by the runtime's
// path, and only at a mount.
func (d *Driver) Probe(ctx context.Context) error {
	program, err := d.findProgram()
	if err != nil {
		return errors.New("apptainer, runc and crun are not installed")
	}
	return d.startEmptyContainer(ctx, program)
}

// version returns the first line of the runtime's version, or why the runtime cannot start containers on this machine.
func (d *Driver) version(ctx context.Context) (string, error) {
	program, err := d.findProgram()
	if err != nil || d.Engine != nil { // an engine has just responded
		return program, err
	}
	var stdout, stderr strings.Builder
	cmd := osexec.CommandContext(ctx, program, "--version")
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if d.ociRuntime != "" {
		cmd.Args = []string{program, "--root", os.TempDir(), "--version"} // some versions of crun create their default root first
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER}
	}
	wait, err := proctree.StartHelper(cmd)
	if err != nil && d.ociRuntime != "" {
		return "", fmt.Errorf("containers without root need user namespaces, and this machine does not allow them: %w", errors.Unwrap(err))
	}
	if err == nil {
		err = wait()
	}
	if err != nil {
		return "", errors.New(strings.TrimSpace(fmt.Sprintf("%s --version: %v\n%.*s", program, err, maxMessage, stderr.String())))
	}
	if d.ociRuntime != "" && !kernel.HasEpollPwait2() { // an older kernel may have a backport
		if err := d.startEmptyContainer(ctx, program); err != nil {
			return "", fmt.Errorf("containers without root need Linux 5.11 or Apptainer: %w", err)
		}
	}
	firstLine, _, _ := strings.Cut(strings.TrimSpace(stdout.String()), "\n")
	return firstLine, nil
}

// startEmptyContainer has the runtime start init in an image without files.
func (d *Driver) startEmptyContainer(ctx context.Context, program string) error {
	dir, err := os.MkdirTemp("", "sheaf-probe-")
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return err
	}
	defer func() { _ = rmtree.Tree(dir) }() // it has only empty files
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	img, tmp := &image{dir: dir}, filepath.Join(dir, "tmp")
	if err := errors.Join(os.Mkdir(img.root(), 0o755), addMountPoints(img.root()), os.Mkdir(tmp, 0o700)); err != nil {
		return err
	}
	start := &driverpb.Start{Network: sheaf.NetworkHost}
	launch := exec.Launch{Start: start, Dir: tmp, Tmp: tmp, Stdio: []uintptr{null.Fd(), null.Fd(), null.Fd()}}
	command, err := d.command(&container{Launch: launch, conf: &config{}, img: img, program: program})
	if err != nil {
		return err
	}
	x := &driverpb.Exited{}
	err = runProbe(ctx, command, x)
	command.Finish(x)
	if err == nil && x.GetNotStarted() {
		return errors.New(x.GetError())
	}
	return err
}

// runProbe runs a runtime's command to its end, and sets its exit code or signal.
func runProbe(ctx context.Context, command *exec.Command, x *driverpb.Exited) error {
	pid, err := syscall.ForkExec(command.Argv[0], command.Argv, &syscall.ProcAttr{Dir: "/", Env: command.Env, Files: command.Files})
	if err != nil {
		return fmt.Errorf("start %s: %w", command.Argv[0], err)
	}
	process, _ := os.FindProcess(pid) // never fails on Linux
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { proctree.Kill(pid) })
	state, err := process.Wait()
	if !stop() {
		x.Signal = "SIGKILL"
		return fmt.Errorf("%s could not start a container: %w", filepath.Base(command.Argv[0]), ctx.Err())
	}
	x.ExitCode = int32(state.ExitCode())
	return err
}
