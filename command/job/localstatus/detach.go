package localstatus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/resume/localrun"
)

// This file starts a command again in a session of its own, so that it outlives its terminal.

// submitPoll is how often the first process looks for the submission.
const submitPoll = 20 * time.Millisecond

// Detach starts the command again, and relays its stderr until it has submitted its run. Then it prints the ID of the run.
func Detach(ctx context.Context, ui *output.UI, readsStdin bool) error {
	stdin, err := inheritedStdin(ui, readsStdin)
	if err != nil {
		return err
	}
	path, err := localrun.Create()
	if err != nil {
		return err
	}
	cmd, err := spawn(ui.Args, path, stdin)
	if err != nil {
		return errors.Join(fmt.Errorf("start the command in the background: %w", err), os.RemoveAll(path))
	}
	record, err := awaitSubmission(ctx, ui, cmd, path)
	if record == nil {
		return err
	}
	if ok, err := ui.Encode(record, string(record.ID)); ok {
		return err
	}
	ui.Println(record.ID)
	ui.Progressf("to follow it: agent job attach %s", record.ID)
	return nil
}

// inheritedStdin returns stdin if it is a file that the command may read, and nil if the command can do without.
func inheritedStdin(ui *output.UI, readsStdin bool) (io.Reader, error) {
	stdin, isFile := ui.Stdin.(*os.File)
	if !isFile || !readsStdin {
		return nil, nil
	}
	info, err := stdin.Stat()
	switch {
	case err != nil:
		return nil, fmt.Errorf("read stdin: %w", err)
	case info.Mode().IsRegular():
		return stdin, nil
	case info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0:
		return nil, exit.Usagef("-detach cannot read from a pipe, which would end with your login\n" +
			"save the input in a file, and write < FILE; without any input, write < /dev/null")
	}
	return nil, nil
}

func spawn(args []string, path string, stdin io.Reader) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	stdout, err := os.Create(filepath.Join(path, localrun.StdoutFile))
	if err != nil {
		return nil, err
	}
	defer func() { _ = stdout.Close() }() // the new process has its own copy
	stderr, err := os.Create(filepath.Join(path, localrun.StderrFile))
	if err != nil {
		return nil, err
	}
	defer func() { _ = stderr.Close() }()
	cmd := exec.Command(self, args...)
	cmd.Env = append(os.Environ(), localrun.RecordVariable+"="+path)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, stderr
	cmd.SysProcAttr = localrun.NewSession()
	return cmd, cmd.Start()
}

// awaitSubmission returns the record of the command once it has one. If the command ends before that, it returns its exit code instead.
func awaitSubmission(ctx context.Context, ui *output.UI, cmd *exec.Cmd, path string) (*localrun.Record, error) {
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	stderr := localrun.Tail{Path: filepath.Join(path, localrun.StderrFile), To: ui.Stderr}
	for {
		var exitErr error
		hasExited := false
		select {
		case exitErr = <-exited:
			hasExited = true
		case <-ctx.Done():
			return nil, errors.Join(&exit.Error{Code: exit.Interrupted}, localrun.RequestStop(path))
		case <-time.After(submitPoll):
		}
		end := localrun.StderrSize(path) // measured first: if there is no record afterwards, it has no output of tasks
		record, err := localrun.Read(path)
		if err == nil {
			end = record.EarlyStderr
		}
		_ = stderr.CopyUpTo(end) // a closed stderr must not hide the ID
		if err == nil {
			return record, nil
		}
		if !hasExited {
			continue
		}
		_ = os.RemoveAll(path) // otherwise it is pruned
		if code := cmd.ProcessState.ExitCode(); code > 0 {
			return nil, &exit.Error{Code: code} // its message was relayed
		}
		return nil, fmt.Errorf("the command has ended in the background without a status: %w", cmp.Or(exitErr, err))
	}
}
