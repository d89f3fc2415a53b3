package flagjob

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

var valueVariable = lazy.Regexp(`\bSHEAF_(?:ROW|PARAM)_\w+`)

// checkWithheld rejects a job if a script in one of its local inputs reads a column or a parameter that the task will not get. The script
// would take its default, and traces do not show it. first is the first stage of its chain.
func checkWithheld(job, first *sheaf.Job) error {
	isWithheld := withheldVariables(job, first.Split != nil && first.Split.Sheet != nil)
	if isWithheld == nil {
		return nil
	}
	var words []string
	job.Task.EachText(func(text string) { words = append(append(words, pathWord.FindAllString(text, -1)...), text) })
	names, scripts := namedScripts(words, func(name string) string { return fileInInput(job, name) })
	for i, script := range scripts {
		if read := slices.DeleteFunc(valueVariable.FindAllString(scriptscan.WithoutComments(script.Text), -1),
			func(v string) bool { return !isWithheld(v) || envvar.IsAssigned(script.Text, v) }); len(read) > 0 {
			return exit.Usagef("%q reads %s, but a task gets only the columns and parameters that its job names\n"+
				"name it in a comment of shell, or in a value of env, as in env = { NEEDS = %[2]q }", names[i], read[0])
		}
	}
	return nil
}

// withheldVariables returns a test for the variables of columns and parameters that a task does not get, or nil if it gets all.
// With isUnread, the job knows only the columns that it names.
func withheldVariables(job *sheaf.Job, isUnread bool) func(variable string) bool {
	withheld, used := job.WithheldParameters(), job.UsedColumns()
	if job.Split.GroupColumns() != nil && job.HasSamples() && !job.IsDownstream() {
		used = job.SingleColumns()
	}
	hasAll := !job.HasSamples() || job.Split.Batched() && job.Split.GroupBy == ""
	if hasAll && withheld == nil {
		return nil
	}
	isColumn := func(columns []string, variable string) bool {
		return slices.ContainsFunc(columns, func(column string) bool { return sheaf.RowVariable(column) == variable })
	}
	return func(variable string) bool {
		mayExist := isColumn(job.Split.Columns(), variable) || isUnread && strings.HasPrefix(variable, "SHEAF_ROW_")
		return slices.Contains(withheld, variable) || !hasAll && mayExist && !isColumn(used, variable)
	}
}

// fileInInput returns the file of this machine that a task has at a path, or "". The path begins with the name, the mount or the variable
// of an input.
func fileInInput(job *sheaf.Job, name string) string {
	name = filepath.ToSlash(name)
	for _, in := range job.Inputs {
		root := upload.LocalPath(in.Source)
		variable := "SHEAF_INPUT_" + sheaf.VariableName(in.Name)
		for _, start := range []string{in.Name, in.Mount, "$" + variable, "$${" + variable + "}"} {
			rest, isBelow := strings.CutPrefix(name, start+"/")
			if !isBelow || !strings.HasPrefix(in.Source, "file://") {
				continue
			}
			if info, err := os.Stat(root); err == nil && !info.IsDir() && filepath.Base(root) == rest {
				return root
			}
			return filepath.Join(root, rest)
		}
	}
	return ""
}
