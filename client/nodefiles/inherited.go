package nodefiles

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/envvar"
)

// nameEnds has the characters around the name of a function that counts as called. Stored digests depend on it.
const nameEnds = " \t\r\n;|&()<>'\"`=:,!"

// writeInherited writes the functions of bash that the task inherits and calls, and the inherited variables that its command line or those
// functions spell out. Only the tasks of a local agent inherit any.
func (t Task) writeInherited(w io.Writer) {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(t.Env)) {
		lines = append(lines, t.Env[name])
	}
	texts := []string{strings.Join(slices.Concat(lines, []string{t.command()}, t.args()), "\n")}
	assignments := slices.Sorted(slices.Values(t.Sources.TaskEnv))
	written := map[string]bool{}
	// The body of each function that is called joins the texts, because it may call others.
	for ; len(texts) > 0; texts = texts[1:] {
		named := strings.FieldsFunc(texts[0], func(r rune) bool { return strings.ContainsRune(nameEnds, r) })
		for _, assignment := range assignments {
			variable, body, _ := strings.Cut(assignment, "=")
			name, isFunction := strings.CutPrefix(strings.TrimSuffix(variable, "%%"), "BASH_FUNC_")
			if isFunction && !written[variable] && slices.Contains(named, name) {
				written[variable] = true
				texts = append(texts, body)
				_, _ = fmt.Fprintf(w, "%q\n", assignment) // w is a hash
			}
		}
		for _, name := range envvar.Compared(texts[0]) {
			_, isOwn := t.Env[name]
			if value, set := t.getenv(name); set && !isOwn {
				_, _ = fmt.Fprintf(w, "$%s=%q\n", name, value) // likewise
			}
		}
	}
}
