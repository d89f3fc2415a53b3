package flagjob

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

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
	if job.Split.Rows == nil {
		return slices.Values(job.Split.Sweep[i].Values)
	}
	return func(yield func(string) bool) {
		for row := range job.Split.Rows.All() {
			if !yield(row[i]) {
				return
			}
		}
	}
}

// optionWarnings warns about arguments whose values look like several options, or like none.
func optionWarnings(job *sheaf.Job, t *sheaf.Task, params map[string]string, displayName func(ref string) string) (warnings []string) {
	argv := taskArgv(t)
	first, end := shellscript.OptionArguments(argv)
	words := slices.Clone(argv[first:end])
	for _, name := range slices.Sorted(maps.Keys(t.Env)) {
		if t.IsShell() && strings.HasPrefix(name, shellscript.ValuePrefix) && strings.Contains(argv[2], shellscript.BareUse(name)) {
			words = append(words, t.Env[name])
		}
	}
	for i, word := range words {
		refs, _ := sheaf.TemplateReferences(word) // the job was checked
		if len(refs) != 1 || word != "${"+refs[0]+"}" || slices.Contains(words[:i], word) {
			continue
		}
		name := displayName(refs[0])
		hint := fmt.Sprintf(`to split it at spaces, run sh -c 'PROGRAM $1' sh %s; to keep it whole without this warning, "$1"`, name)
		if t.IsShell() {
			hint = shellscript.SplitHint(name)
		}
		if warning := shellscript.OptionsWarning(name, knownValues(job, refs[0], params)); warning != "" {
			warnings = append(warnings, warning+"\n"+hint)
		}
	}
	return warnings
}
