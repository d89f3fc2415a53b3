package flagjob

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// plainWord matches values that no shell splits, expands or runs.
var plainWord = lazy.Regexp(`^[A-Za-z0-9_.,:/+=@%-]+$`)

// mayBeCode reports whether a reference can have a value that changes the script around it. params has the values of -param.
func mayBeCode(job *sheaf.Job, ref string, params map[string]string) bool {
	risky := func(v string) bool { return !plainWord.MatchString(v) }
	for _, p := range job.Parameters {
		if ref != sheaf.ParameterReference(p.Name) {
			continue
		}
		if v, ok := params[p.Name]; ok && !job.Stands() {
			return risky(v)
		}
		return job.Stands() || p.Default == nil || risky(scheduleReference.ReplaceAllString(*p.Default, "0"))
	}
	_, isColumn := sheaf.ReferredColumn(ref)
	switch {
	case !isColumn && (!strings.HasPrefix(ref, "item.") || ref == "item.number"):
		return false
	case job.Split.Columns() == nil || ref == "item.key":
		return true
	}
	for v := range knownValues(job, ref, params) {
		if risky(v) {
			return true
		}
	}
	return false
}

var scheduleReference = lazy.Regexp(`\$\{schedule\.[a-z_.]+\}`)

// knownValues returns the values of a reference to a column or a parameter. params has the values of -param.
func knownValues(job *sheaf.Job, ref string, params map[string]string) iter.Seq[string] {
	var values []string
	for _, p := range job.Parameters {
		if ref != sheaf.ParameterReference(p.Name) {
			continue
		}
		if v, ok := params[p.Name]; ok {
			values = []string{v}
		} else if p.Default != nil {
			values = []string{*p.Default}
		}
	}
	columns := job.Split.Columns()
	column, isColumn := sheaf.ReferredColumn(ref)
	isItemValue := strings.HasPrefix(ref, "item.") && ref != "item.number" && ref != "item.key"
	if columns == nil || !(isColumn || isItemValue) {
		return slices.Values(values)
	}
	i := max(0, slices.Index(columns, column)) // an item is the only column
	if job.Split.Rows == nil {                 // a stage knows only those of its own sweep
		for _, p := range job.Split.Sweep {
			if p.Name == columns[i] {
				values = p.Values
			}
		}
		return slices.Values(values)
	}
	return func(yield func(string) bool) {
		for row := range job.Split.Rows.All() {
			if !yield(row[i]) {
				return
			}
		}
	}
}

// passPlaceholders keeps the values of placeholders in the script of `sh -c` from becoming code. A script that is only a placeholder is
// meant to be code.
func passPlaceholders(job *sheaf.Job) error {
	argv := jobfiles.Argv(&job.Task)
	call, hasScript := shellscript.FindShell(argv)
	args, _ := job.Task.Config["args"].([]any)
	index := call.Script - (len(argv) - len(args))
	if !hasScript || index < 0 {
		return nil
	}
	template := fmt.Sprint(args[index])
	refs, _ := sheaf.TemplateReferences(template) // the check of the job reports errors
	if len(refs) == 1 && template == "${"+refs[0]+"}" || slices.ContainsFunc(refs, job.Split.Repeats) ||
		!slices.ContainsFunc(refs, func(ref string) bool { return mayBeCode(job, ref, nil) }) {
		return nil
	}
	script, err := jobspec.PassReferences(&job.Task, template, call.Name == "bash")
	if err != nil {
		return exit.Usagef("%s", phrase.WithHint(err))
	}
	args[index] = script
	return nil
}

// scriptWarnings warns about values that become code. displayName returns a reference as the user wrote it.
func scriptWarnings(job *sheaf.Job, t *sheaf.Task, params map[string]string, displayName func(ref string) string) (warnings []string) {
	argv := jobfiles.Argv(t)
	for _, s := range scriptscan.FindInline(argv) {
		code := argv[s.Index]
		refs, _ := sheaf.TemplateReferences(code) // the job was checked
		commandList := len(refs) == 1 && code == "${"+refs[0]+"}"
		slices.Sort(refs)
		refs = slices.Compact(refs) // each may cost a pass over the table
		if i := slices.IndexFunc(refs, func(ref string) bool { return !commandList && mayBeCode(job, ref, params) }); i >= 0 {
			name := displayName(refs[i])
			if s.Shell {
				warnings = append(warnings, fmt.Sprintf("%s becomes a part of the shell's script, "+
					"where spaces, quotes and $ in its value are code\n"+
					"pass it as an argument instead: sh -c '… \"$1\" …' sh %s", name, name))
			} else {
				warnings = append(warnings, fmt.Sprintf("%s becomes a part of the script of %s, where quotes in its value are code\n"+
					"pass it as an argument or a variable instead", name, s.Program))
			}
		}
	}
	return warnings
}

// WarnJob warns about parts of a complete job that are probably unintended.
func (b *Builder) WarnJob(job *sheaf.Job) {
	warnings := sweepWarnings(job.Split)
	values, _ := b.Params.Values() // errors are reported when the values are set
	displayName := func(ref string) string { return "${" + ref + "}" }
	if b.FromFlags() {
		displayName = newPlaceholders(job.Split).displayName
	}
	if s := job.Split; s != nil && s.Columns() == nil && sheaf.RefersTo(&job.Task, "item.key") {
		switch {
		case s.Combine == nil && s.GroupBy == "":
			warnings = append(warnings, "${item.key} is empty: the split has no group_by")
		case s.Combine != nil && !shard.HasKey(s.Combine):
			warnings = append(warnings, "${item.key} is empty: the split has no join or group")
		}
	}
	for _, t := range job.Tasks() {
		warnings = append(warnings, scriptWarnings(job, t, values, displayName)...)
	}
	b.UI.Warn(warnings...)
}
