package jobspec

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf"
)

// The argument shell is a shorthand: it becomes an ordinary exec task that runs bash, so servers and clients do not know it.

const (
	// shellName is $0 of the script. It marks the task for [IsShell].
	shellName = "sheaf-shell"
	// valueMarker stands for a run-time reference while a script is parsed. It is a Unicode noncharacter, and to the parser an
	// ordinary letter of a word.
	valueMarker = "\uFDD0"
)

// IsShell reports whether a task was written as the argument shell.
func IsShell(t *sheaf.Task) bool {
	args, _ := t.Config["args"].([]any)
	return t.Driver == "exec" && len(args) == 3 && args[2] == shellName
}

// shell reads the argument shell, after the blocks of the job.
func (b *block) shell(j *sheaf.Job) {
	e := b.expr("shell")
	if e == nil {
		return
	}
	t := &j.Task
	if t.Driver != "" || t.Config != nil {
		b.reportArg("shell", "shell and the task's driver and config exclude each other", "", "keep only the other settings in the task")
		return
	}
	t.Name, t.Driver, t.Config = cmp.Or(t.Name, "shell"), "exec", map[string]any{"command": "bash"}
	for _, path := range []string{"task.config", "task.env"} {
		if !b.isSet(path) {
			b.positions[path] = e.Range()
		}
	}
	prelude := shellPrelude(j)
	template, ok := b.decodeTemplate("shell", e)
	if !ok {
		return
	}
	script, refs, err := referencesToVariables(template)
	if err != nil {
		b.reportArg("shell", err.Msg, "", err.Hint)
		return
	}
	if b.sensitivePaths["shell"] {
		b.sensitivePaths["task.config.args[1]"] = true
	}
	for i, ref := range refs {
		if t.Env == nil {
			t.Env = map[string]string{}
		}
		t.Env[valueVariable(i)] = "${" + ref + "}"
		if strings.HasPrefix(ref, "item.") && !b.isSet("split.each") {
			enableItems(j.Split)
		}
		if j.Split.Repeats(ref) {
			b.reportArg("shell", fmt.Sprintf("${%s} has several values in a partition, but a script takes one", hclReference(ref)), "",
				"write INPUT/*: a task sees only the files of its partition; ${item.key} is the key of its group")
			return
		}
	}
	t.Config["args"] = []any{"-c", sheaf.EscapeTemplate(prelude + script), shellName}
}

// enableItems gives the partitions of a split of files an item, and leaves them as they are: a group stays whole.
func enableItems(s *sheaf.Split) {
	if s == nil || s.HasItem() || s.Rows != nil || s.Sweep != nil {
		return
	}
	if s.Each = true; s.GroupBy != "" && s.BatchSize == 0 {
		s.BatchSize = int(intRangeFor("split.batch_size").max)
	}
}

// shellPrelude sets the default paths of a job's inputs and outputs, and returns the commands that link them into the working
// directory under their names. Those work with and without mounts. They are on one line, so that line numbers stay.
func shellPrelude(j *sheaf.Job) string {
	links := map[string]string{}
	for i := range j.Inputs {
		in := &j.Inputs[i]
		in.Mount, links[in.Name] = cmp.Or(in.Mount, "/"+in.Name), "SHEAF_INPUT_"
	}
	for i := range j.Outputs {
		if out := &j.Outputs[i]; out.Path != sheaf.WorkingDir {
			out.Path, links[out.Name] = cmp.Or(out.Path, "/"+out.Name), "SHEAF_OUTPUT_"
		}
	}
	prelude, names := "set -euo pipefail; ", ""
	for _, name := range slices.Sorted(maps.Keys(links)) { // valid names need no quotes
		prelude += fmt.Sprintf(`ln -s "$%s%s" %s; `, links[name], sheaf.VariableName(name), name)
		names += ` "$sheaf_dir/` + name + `"`
	}
	if names != "" { // the links are no files of the task
		prelude += `sheaf_dir=$PWD; trap 'rm -f` + names + `' EXIT; `
	}
	return prelude
}

func valueVariable(i int) string { return "SHEAF_VALUE_" + strconv.Itoa(i+1) }

// referencesToVariables replaces the run-time references of a script with variables, quoted to suit their place, so that a value is
// one word and never code. It returns the reference of each variable.
func referencesToVariables(template string) (script string, refs []string, problem *sheaf.Error) {
	var uses []string
	text, err := sheaf.Expand(template, func(name string) (string, bool) {
		uses = append(uses, name)
		return valueMarker, true
	})
	switch {
	case err != nil:
		return "", nil, withField("shell", err)
	case strings.TrimSpace(text) == "":
		return "", nil, sheaf.Invalid.New("shell is empty").WithHint("write the commands of the task")
	case strings.Count(text, valueMarker) != len(uses):
		return "", nil, sheaf.Invalid.New("the script contains the noncharacter U+FDD0").WithHint("remove it")
	case len(uses) == 0:
		return text, nil, nil
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(text), "")
	if err != nil {
		if e, ok := errors.AsType[syntax.ParseError](err); ok {
			err = fmt.Errorf("line %d: %s", e.Pos.Line(), e.Text)
		}
		return "", nil, sheaf.Invalid.Errorf("cannot parse the script: %s", strings.ReplaceAll(err.Error(), valueMarker, "${…}")).
			WithHint("correct it, or put it into a file and pass the values as its arguments")
	}
	var b strings.Builder
	offset := 0
	for i, piece := range strings.Split(text, valueMarker) {
		b.WriteString(piece)
		if offset += len(piece); i == len(uses) {
			break
		}
		format := expansionFormat(file, uint(offset))
		if format == "" || (len(piece)-len(strings.TrimRight(piece, `\`)))%2 == 1 && format != singleQuotedFormat {
			return "", nil, sheaf.Invalid.Errorf("${%s} cannot be used at this place of a script", hclReference(uses[i])).
				WithHintf(`assign it first, as in x=${%s}, and write $x there`, hclReference(uses[i]))
		}
		if !slices.Contains(refs, uses[i]) {
			refs = append(refs, uses[i])
		}
		fmt.Fprintf(&b, format, valueVariable(slices.Index(refs, uses[i])))
		offset += len(valueMarker)
	}
	return b.String(), refs, nil
}

// The forms of a variable's expansion that yield its value as part of one word.
const (
	unquotedFormat     = `"${%s}"`
	doubleQuotedFormat = `${%s}`
	singleQuotedFormat = `'"${%s}"'`
)

// expansionFormat returns the form of an expansion at an offset of a script, or "" if the shell would not expand it there, or
// would evaluate its value.
func expansionFormat(file *syntax.File, offset uint) string {
	format, unsafe := unquotedFormat, false
	contains := func(n syntax.Node) bool { return n.Pos().Offset() <= offset && offset < n.End().Offset() }
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Redirect:
			if n.Hdoc != nil && contains(n.Hdoc) {
				delimiter := n.Word.Lit()
				format, unsafe = doubleQuotedFormat, unsafe || delimiter == "" || strings.Contains(delimiter, `\`)
			}
		case *syntax.DblQuoted:
			if contains(n) {
				format = doubleQuotedFormat
			}
		case *syntax.SglQuoted:
			if contains(n) {
				format, unsafe = singleQuotedFormat, unsafe || n.Dollar
			}
		case *syntax.CmdSubst:
			if contains(n) {
				format = unquotedFormat
			}
		case *syntax.ArithmExp, *syntax.ArithmCmd, *syntax.CStyleLoop, *syntax.LetClause, *syntax.ParamExp, *syntax.TestClause:
			unsafe = unsafe || contains(n)
		case *syntax.Assign:
			unsafe = unsafe || n.Index != nil && contains(n.Index)
		}
		return true
	})
	if unsafe {
		return ""
	}
	return format
}
