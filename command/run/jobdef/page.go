package jobdef

import (
	"encoding/json"
	"path"
	"strings"

	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxPageMeta limits the description. Long fields are left out, but the page needs the booleans to offer results and retries.
	maxPageMeta = 4 << 10
	// maxTitleBytes keeps the heading of a run on one line.
	maxTitleBytes = 60
)

// describeForPage returns what the user has typed, which the page shows in place of the job's internals.
func describeForPage(w *workload.Work) string {
	req := w.Request
	fields := map[string]any{
		"columns":   w.Command.ColumnTitles(),
		"command":   w.Command.Typed(),
		"title":     pageTitle(w.Command.Typed()),
		"out":       req.Output.Name(),
		"no_memory": req.On.Local && req.Tasks.Memory == 0,
		"cluster":   req.On.Standing,
		"detached":  req.Remote.Detach,
	}
	text, _ := json.Marshal(fields) // strings and booleans
	for _, key := range []string{"command", "columns", "out"} {
		if len(text) > maxPageMeta {
			delete(fields, key)
			text, _ = json.Marshal(fields)
		}
	}
	return strings.ReplaceAll(string(text), "$", `\u0024`) // meta is a template
}

// pageTitle returns the start of a command, or of its script: the job is named after the program, which for every script is the shell.
func pageTitle(command []string) string {
	if call, ok := shellscript.FindShell(command); ok && call.Name == path.Base(command[0]) {
		command = command[call.Script : call.Script+1]
	}
	return sheaf.Shorten(strings.Join(strings.Fields(strings.Join(command, " ")), " "), maxTitleBytes)
}
