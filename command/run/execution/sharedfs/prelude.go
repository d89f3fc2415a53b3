package sharedfs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/checkpoint"
	"github.com/sheaf-run/agent/command/run/workload"
)

// prelude is what has to happen on a node before a task's command. Its strings are templates.
type prelude struct {
	dirs  []string // to create
	stdin string   // a file, or ""
	locks bool     // the checkpoint
	umask int      // of the caller
}

// wrap returns a command that carries out a prelude and then becomes argv.
func wrap(w *workload.Work, argv []string, p prelude) []string {
	req := w.Request
	if req.Worker { // the client creates the directory for a worker
		p.dirs, p.stdin = nil, ""
	}
	setsUmask := p.umask != workload.UsualUmask && req.On.Standing // the clients of a temporary cluster inherit it
	needsShell := len(p.dirs) > 0 || p.stdin != "" || p.locks
	if !needsShell && (!setsUmask || req.Image.IsSet()) { // an image may have no shell
		return argv
	}

	var script strings.Builder
	if p.locks {
		script.WriteString(checkpoint.LockScript())
	}
	if setsUmask {
		fmt.Fprintf(&script, "umask %03o && ", p.umask)
	}
	args := p.dirs
	script.WriteString(strings.Repeat(`mkdir -p "$1" && shift && `, len(p.dirs)))
	if p.stdin != "" {
		script.WriteString(`exec <"$1" && shift && `)
		args = append(args, p.stdin)
	}
	script.WriteString(`exec "$@"`)
	return slices.Concat(w.ShellCommand(script.String()), args, argv)
}
