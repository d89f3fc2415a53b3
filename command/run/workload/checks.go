package workload

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// Exit codes of a shell for a program that it cannot start.
const (
	NotExecutable = 126
	NotFound      = 127
)

// substitution matches what a shell makes of <(COMMAND) and >(COMMAND).
var substitution = lazy.Regexp(`^(?:\S+=)?((?:/dev|/proc/self)/fd/\d\d+)$`)

// CheckProgram reports a missing program once, instead of once for each item.
func (w *Work) CheckProgram(ui *output.UI) error {
	if err := w.checkSubstitutions(ui); err != nil {
		return err
	}
	req, name := w.Request, w.Command.Typed()[0]
	_, ownPath := w.Command.Env()["PATH"]
	isSearched := !strings.Contains(name, "/")
	isInProject := !isSearched && name[0] != '/'
	switch {
	case ownPath, isSearched && req.Software.IsSet():
		return nil // tasks search other directories
	case w.Command.Argv()[0] != sheaf.EscapeTemplate(name):
		return nil // a shell or a placeholder decides
	case !isSearched && isModule(name):
		return exit.Usagef("cannot run %q: it is a WebAssembly module, which runs only in its sandbox\nuse `agent job run -local -wasm %s`",
			name, phrase.ShellQuote(name))
	case req.Image.IsSet() && !isInProject:
		return nil // it is a program of the image
	case req.On.Local:
	case !isInProject, runtime.GOOS == "windows": // only the nodes know whether it runs
		return nil
	}
	failure := findProgram(name)
	if failure == nil {
		return nil
	}
	if !w.Once() {
		failure.Code = exit.Usage
	}
	return failure
}

func isModule(name string) bool {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() { // opening a FIFO would block
		return false
	}
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	var magic [4]byte
	_, _ = io.ReadFull(f, magic[:]) // a shorter file is none
	return string(magic[:]) == "\x00asm"
}

// findProgram returns the error that a shell would report for a program, or nil.
func findProgram(name string) *exit.Error {
	_, err := exec.LookPath(name)
	code, message := NotFound, fmt.Sprintf("cannot run %q: command not found", name)
	switch {
	case err == nil, errors.Is(err, exec.ErrDot):
		return nil
	case errors.Is(err, fs.ErrPermission):
		code, message = NotExecutable, fmt.Sprintf("cannot run %q: it is not executable\nchmod +x %s", name, phrase.ShellQuote(name))
	case !strings.Contains(name, "/"):
		if _, err := exec.LookPath("./" + name); err == nil || errors.Is(err, fs.ErrPermission) {
			message += "\nfor the file in this directory, write " + phrase.ShellQuote("./"+name)
		}
	case !errors.Is(err, fs.ErrNotExist):
		code, message = NotExecutable, fmt.Sprintf("cannot run %q: %v", name, errors.Unwrap(err))
	}
	return &exit.Error{Code: code, Msg: message}
}

// checkSubstitutions reports pipes of the caller's shell among the arguments. Only one task could read one, and only on this machine.
func (w *Work) checkSubstitutions(ui *output.UI) error {
	const remedy = "put the command in single quotes, so that each task has its own <(…), or save the data to a file"
	for _, word := range w.Command.Typed() {
		m := substitution.FindStringSubmatch(word)
		if m == nil {
			continue
		}
		if info, err := os.Stat(m[1]); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
			continue
		}
		if !w.Request.On.Local {
			return exit.Usagef("%s is a pipe of your shell, which tasks cannot open there\n%s", m[1], remedy)
		}
		link, err := os.Lstat(m[1])
		isForReading := err == nil && link.Mode()&0o200 == 0
		if isForReading && w.List.Len() > 1 {
			ui.Warnf("%s is a pipe of your shell: what one task reads from it, the others do not get\n%s", m[1], remedy)
		}
	}
	return nil
}

// WarnAboutCommand prints the likely errors of the command line.
func (w *Work) WarnAboutCommand(ui *output.UI) {
	ui.Warn(w.Command.Warnings()...)
	if !w.Request.InheritsVariables() || w.Request.Software.IsSet() { // nodes and environments have variables of their own
		return
	}
	if names := w.Command.UnsetVariables(); len(names) > 0 {
		ui.Notef("$%s will be empty: tasks get only exported variables; run `export %s` first", strings.Join(names, ", $"),
			strings.Join(names, " "))
	}
}

// UnsentVariables returns the user's variables that tasks do not inherit.
func (w *Work) UnsentVariables() []string {
	env := w.Command.Env()
	return slices.DeleteFunc(w.Request.UnsentVariables(), func(name string) bool {
		_, isSet := env[name]
		return isSet
	})
}

// CheckVariables returns an error if the command would read one of those. Traces show the scripts that it does not name.
func (w *Work) CheckVariables() error {
	unsent := w.UnsentVariables()
	if len(unsent) == 0 {
		return nil
	}
	scripts := flagjob.CommandScripts(w.Request.Command)
	for item := 0; w.Command.IsCommandList() && item < w.List.Len(); item++ {
		member, _ := w.List.Members(item)
		scripts = append(scripts, scriptscan.NewCommand(w.List.Values(member)...))
	}
	return flagjob.CheckVariables(scripts, unsent)
}
