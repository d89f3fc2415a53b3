package run

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/checkout"
	"github.com/sheaf-run/agent/sheaf"
)

// Exit codes of a shell for a program that it cannot start.
const (
	notExecutable = 126
	notFound      = 127
)

// buildJob returns the job that runs the plan.
func (r *Runner) buildJob(ctx context.Context) (*sheaf.Job, error) {
	if err := r.checkStdinForRetries(); err != nil {
		return nil, err
	}
	spec := flagjob.InPlace{Program: r.command.Typed()[0], Inputs: r.list.Inputs}
	configure, err := r.target.describe(ctx, &spec)
	if err != nil {
		return nil, err
	}
	hostPaths, err := r.hostPaths()
	if err == nil {
		spec.Env, err = r.imageEnv(spec.Env)
	}
	if err != nil {
		return nil, err
	}
	return spec.Build(func(job *sheaf.Job) {
		r.applyImage(job, hostPaths)
		configure(job)
		r.setIndexAndCount(job)
		job.Task.Resources.Devices = r.taskFlags.devices()
		r.failureFlags.apply(job)
		if r.pieces != nil && !r.uploadsFiles() {
			setMeta(job, checkout.TemporaryPiecesMeta, "true")
		}
		job.Retry.MaxMemory = r.taskFlags.maxMemory
		r.applyWorker(job)
		r.requestTrace(job)
		r.describeForPage(job)
		r.warnCommandVariables(job)
	})
}

func setMeta(job *sheaf.Job, key, value string) {
	if job.Meta == nil {
		job.Meta = map[string]string{}
	}
	job.Meta[key] = value
}

// describeCommand sets the command of a job, and the rows with its values.
func (r *Runner) describeCommand(spec *flagjob.InPlace) (err error) {
	spec.Split, err = r.command.Split(r.plan, func(partition int) string { return r.out.Staging(partition) })
	spec.Argv, spec.Env = r.command.Argv(), r.command.Env()
	return err
}

// substitution matches what a shell makes of <(COMMAND) and >(COMMAND).
var substitution = regexp.MustCompile(`^(?:\S+=)?((?:/dev|/proc/self)/fd/\d\d+)$`)

// checkSubstitutions reports pipes of the caller's shell among the arguments. Only one task could read one, and only on this machine.
func (r *Runner) checkSubstitutions() error {
	const remedy = "put the command in single quotes, so that each task has its own <(…), or save the data to a file"
	for _, word := range r.command.Typed() {
		m := substitution.FindStringSubmatch(word)
		if m == nil {
			continue
		}
		if info, err := os.Stat(m[1]); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
			continue
		}
		if r.taskFlags.on != localName || r.uploadsFiles() {
			return exit.Usagef("%s is a pipe of your shell, which tasks cannot open there\n%s", m[1], remedy)
		}
		if link, err := os.Lstat(m[1]); err == nil && link.Mode()&0o200 == 0 && r.list.Len() > 1 { // it is open for reading
			r.UI.Warnf("%s is a pipe of your shell: what one task reads from it, the others do not get\n%s", m[1], remedy)
		}
	}
	return nil
}

// checkProgram reports a missing program once, instead of once for each item.
func (r *Runner) checkProgram() error {
	if err := r.checkSubstitutions(); err != nil {
		return err
	}
	name := r.command.Typed()[0]
	if _, ownPath := r.command.Env()["PATH"]; ownPath || r.setupFlags.isSet() && !strings.Contains(name, "/") ||
		r.command.Argv()[0] != sheaf.EscapeTemplate(name) {
		return nil // the tasks report it
	}
	if r.setupFlags.image.driver != "" && (!strings.Contains(name, "/") || name[0] == '/') {
		return nil // it is a program of the image
	}
	if r.taskFlags.on == slurmName && !strings.Contains(name, "/") {
		if _, err := exec.LookPath(name); err != nil && !errors.Is(err, exec.ErrDot) { // better known before the wait in the queue
			r.UI.Warnf("%q is not in PATH here: the tasks fail unless the compute nodes have it", name)
		}
	}
	if r.taskFlags.on != localName && (!strings.Contains(name, "/") || name[0] == '/' || runtime.GOOS == "windows") {
		return nil // it is a program of the nodes, or only they know whether it runs
	}
	_, err := exec.LookPath(name)
	code, message := notFound, fmt.Sprintf("cannot run %q: command not found", name)
	switch {
	case err == nil, errors.Is(err, exec.ErrDot):
		return nil
	case errors.Is(err, fs.ErrPermission):
		code, message = notExecutable, fmt.Sprintf("cannot run %q: it is not executable\nchmod +x %s", name, output.ShellQuote(name))
	case !strings.Contains(name, "/"):
		if _, err := exec.LookPath("./" + name); err == nil || errors.Is(err, fs.ErrPermission) {
			message += "\nfor the file in this directory, write " + output.ShellQuote("./"+name)
		}
	case !errors.Is(err, fs.ErrNotExist):
		code, message = notExecutable, fmt.Sprintf("cannot run %q: %v", name, errors.Unwrap(err))
	}
	if !r.once() {
		code = exit.Usage
	}
	return &exit.Error{Code: code, Msg: message}
}

// label names the items of a partition.
func (r *Runner) label(partition int) string {
	if r.plan == nil {
		return r.urlLabel(partition)
	}
	return r.plan.Name(partition)
}

// printCommands prints the command of each partition, for -dry-run.
func (r *Runner) printCommands() error {
	w := bufio.NewWriter(r.UI.Stdout)
	if r.plan == nil {
		fmt.Fprintln(w, r.command.Render(nil, 0))
	}
	for partition := 0; r.plan != nil && partition < r.plan.Len(); partition++ {
		fmt.Fprintln(w, r.command.Render(r.plan, partition))
	}
	if err := w.Flush(); err != nil {
		return fmt.Errorf("write to standard output: %w", err)
	}
	return nil
}
