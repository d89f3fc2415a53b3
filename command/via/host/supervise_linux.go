package host

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/removals"
	"github.com/sheaf-run/agent/userfiles/withheld"
)

// withheldFile is in the record of a command that has [Command.Withheld].
const withheldFile = "withheld"

// maxLoginMessage is how much of the output of a failed login shell is shown.
const maxLoginMessage = 2000

// supervise runs the command of a record through a login shell. Afterwards it writes the outcome, and a listing of the mirror unless the
// command has logged all its removals.
func supervise(ctx context.Context) error {
	r := record(os.Getenv(recordVariable))
	var c storedCommand
	if err := r.read(commandFile, &c); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	alive := localrun.Start(string(r), localrun.Info{Detached: true}, stop)
	defer alive.Finish(nil)
	alive.Submitted(sheaf.RunID(c.ID), sheaf.PartitionCounts{}, "")
	end := r.runShell(ctx)
	if end.ExitCode != exit.OK && r.isDiskFull() {
		r.reserve().release()
		r.report("error: the disk of the mirror is full, so files and output may be incomplete\n" + fullHint)
	}
	if status := r.status(); status == nil {
		dir, _ := os.Readlink(r.path(statusLink))
		_ = os.RemoveAll(dir) // the command has submitted nothing
	} else if status.Status == sheaf.RunCancelled {
		end.IsComplete = false
	}
	if !c.IsQuery && !removals.Read(r.path(removalsFile)).IsComplete {
		if scan, err := mirror.List(c.Dir, c.Rules, ""); err == nil { // otherwise the next listing reports it
			_ = r.write(listingFile, scan.Listing)
		}
	}
	return r.write(endFile, end)
}

// isDiskFull reports whether the record has no space for another block.
func (r record) isDiskFull() bool {
	defer os.Remove(r.path("probe"))
	return mirror.IsFull(os.WriteFile(r.path("probe"), make([]byte, 4096), 0o600))
}

// runShell runs a login shell that replaces itself by [become]. All shells take a dash before their name for a login.
func (r record) runShell(ctx context.Context) End {
	runtime.LockOSThread() // the command gets Pdeathsig when this thread ends
	shell := cmp.Or(os.Getenv("SHELL"), "/bin/sh")
	script := fmt.Sprintf(`exec "$%s" %s become`, agentVariable, commandName)
	cmd := exec.CommandContext(ctx, shell, "-c", script)
	cmd.Stdin = strings.NewReader(script + "\n") // for another shell that a startup file executes
	cmd.Args[0] = "-" + filepath.Base(shell)
	cmd.Dir, _ = os.UserHomeDir() // startup files expect it, but work without
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	log, err := os.Create(r.path(loginFile))
	if err == nil {
		defer log.Close()
		cmd.Stdout, cmd.Stderr = log, log
		err = cmd.Run()
	}
	state := cmd.ProcessState
	printed, loginErr := os.ReadFile(r.path(loginFile)) // become removes it
	switch {
	case ctx.Err() != nil && (state == nil || !state.Exited()):
		return End{ExitCode: exit.Interrupted}
	case state == nil:
		r.report(fmt.Sprintf("error: cannot start the login shell on the host: %v", err))
	case loginErr == nil:
		r.report(fmt.Sprintf("error: the login shell on the host has ended with %s before it ran the command\n%s\n"+
			"correct its startup file, such as ~/.bash_profile", state,
			output.Indent(string(printed[max(len(printed)-maxLoginMessage, 0):]), "  ")))
	case !state.Exited():
		r.report("error: the command on the host has ended with " + state.String())
	default:
		return End{ExitCode: state.ExitCode(), IsComplete: ctx.Err() == nil}
	}
	return End{ExitCode: exit.Failure}
}

// become replaces this process by the command of a record, with the variables of the login shell.
func become() error {
	r, self := record(os.Getenv(recordVariable)), os.Getenv(agentVariable)
	values, err := hex.DecodeString(os.Getenv(valuesVariable))
	var c storedCommand
	if err := errors.Join(err, r.read(commandFile, &c)); err != nil {
		return err
	}
	// SHLVL is that of a typed command. With less, every bash would take itself for the shell of sshd, and read ~/.bashrc.
	env := map[string]string{"PWD": c.Dir, "SHLVL": "1", relayVariable: relayToFile}
	if c.OnTerminal {
		env[relayVariable] = relayToTerminal
	}
	if !c.IsQuery { // the shell's variables say where the state is
		if env[localrun.RecordVariable], err = localrun.Create(); err != nil {
			return err
		}
		env[removals.Variable] = r.path(removalsFile)
		err = os.Symlink(env[localrun.RecordVariable], r.path(statusLink))
		for _, name := range []string{localrun.StdoutFile, localrun.StderrFile} { // for `agent job logs`
			err = errors.Join(err, os.Symlink(r.path(name), filepath.Join(env[localrun.RecordVariable], name)))
		}
	}
	if len(c.Variables) > 0 {
		env[withheld.NamesVariable] = strings.Join(c.Variables, " ")
	}
	if len(c.Withheld) > 0 {
		env[withheld.Variable] = r.path(withheldFile)
		err = errors.Join(err, os.WriteFile(r.path(withheldFile), c.Withheld.Encode(), 0o600))
	}
	for entry := range strings.SplitSeq(string(values), "\x00") {
		if name, value, ok := strings.Cut(entry, "="); ok {
			env[name] = value
		}
	}
	for name, value := range env {
		err = errors.Join(err, os.Setenv(name, value))
	}
	err = errors.Join(err, os.Unsetenv(recordVariable), os.Unsetenv(agentVariable), os.Unsetenv(valuesVariable), os.Chdir(c.Dir))
	if err := errors.Join(err, r.redirect()); err != nil {
		return err
	}
	return errors.Join(os.Remove(r.path(loginFile)), syscall.Exec(self, append([]string{c.Program}, c.Args...), os.Environ()))
}

// redirect connects the standard streams of this process to the record.
func (r record) redirect() error {
	for fd, name := range []string{stdinFile, localrun.StdoutFile, localrun.StderrFile} {
		flags := os.O_WRONLY | os.O_APPEND
		if name == stdinFile {
			flags = os.O_RDONLY
		}
		f, err := os.OpenFile(r.path(name), flags, 0)
		if err != nil {
			return err
		}
		if err := errors.Join(unix.Dup3(int(f.Fd()), fd, 0), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
