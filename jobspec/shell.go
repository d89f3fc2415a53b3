package jobspec

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// The argument shell is a shorthand: it becomes a task that runs bash, with exec or in a container. See [sheaf.Task.IsShell].

// shellTaskName is the name of a shell's task without a task block.
const shellTaskName = "shell"

// shell reads the argument shell of a job or a reduce with those beside it, after its task, inputs and outputs. It returns the task if it
// has an image. outer is that result for the job of a reduce.
func (b *block) shell(j *sheaf.Job, outer *sheaf.Task) (inherited *sheaf.Task) {
	e, t := b.expr("shell"), &j.Task
	b.shellResources(t, e != nil)
	b.shellEnv(t, e != nil)
	image := b.shellImage(t, outer, e != nil)
	if e == nil || !b.checkShellTask(t, image != "") {
		return nil
	}
	driver, added := cmp.Or(t.Driver, "containerd"), t.Config
	t.Name, t.Driver, t.Config = cmp.Or(t.Name, shellTaskName), "exec", map[string]any{"command": "bash"}
	for _, path := range []string{b.field("task.config"), b.field("task.env")} {
		if !b.isSet(path) {
			b.positions[path] = e.Range()
		}
	}
	awaitByDefault(b.field("task."), t, b.isSet)
	b.shellScript(j, e)
	if image == "" {
		return nil
	}
	stated := t.Network
	t.NetworkStated = stated == sheaf.NetworkNone
	t.UseImage(driver, image)
	t.Network = cmp.Or(stated, t.Network)
	maps.Copy(t.Config, added)
	return t
}

// shellScript gives the task of a job its script, and the variables that this refers to.
func (b *block) shellScript(j *sheaf.Job, e hclsyntax.Expression) {
	t := &j.Task
	prelude := shellPrelude(j)
	template, ok := b.decodeTemplate("shell", e)
	if !ok {
		return
	}
	script, refs, err := referencesToVariables(template, true)
	if err != nil {
		b.reportArg("shell", err.Msg, "", err.Hint)
		return
	}
	if b.sensitivePaths[b.field("shell")] {
		b.sensitivePaths[b.field("task.config.args[1]")] = true
	}
	for i, ref := range refs {
		if strings.HasPrefix(ref, "item.") && !b.isSet("split.each") {
			enableItems(j.Split)
		}
		if j.Split.Repeats(ref) && !isGroupValue(j.Split, ref) {
			b.reportArg("shell", fmt.Sprintf("${%s} has several values in a partition, but a script takes one", hclReference(ref)), "",
				severalValuesHint(j.Split, ref))
			return
		}
		if t.Env == nil {
			t.Env = map[string]string{}
		}
		t.Env[valueVariable(i)] = "${" + ref + "}"
	}
	t.Config["args"] = []any{"-c", sheaf.EscapeTemplate(prelude + script), sheaf.ShellName}
}

// shellEnv reads the argument env beside shell, which needs no task block.
func (b *block) shellEnv(t *sheaf.Task, hasShell bool) {
	task := *b
	task.path = b.field("task")
	switch {
	case b.body.Attributes["env"] == nil:
		b.knownArgs["env"] = true
	case !hasShell:
		b.expr("env")
		b.reportArg("env", "env belongs in the task", "", "move it into the block task "+quoted(cmp.Or(t.Name, "NAME")))
	case b.isSet(task.field("env")):
		b.expr("env")
		b.reportArg("env", "there is a second env", "", "move its variables into the one in the task")
	default:
		task.templateMapArg("env", &t.Env)
	}
}

// shellResources reads a resources block beside shell, which needs no task block.
func (b *block) shellResources(t *sheaf.Task, hasShell bool) {
	task := *b
	task.path = b.field("task")
	isInTask := b.isSet(task.field("resources"))
	task.singleBlock("resources", 0, func(in *block) {
		problem := sheaf.Invalid.New("resources belongs in the task").WithField(in.path).
			WithHintf("move it into the block task %s", quoted(cmp.Or(t.Name, "NAME")))
		switch {
		case isInTask:
			problem.Msg, problem.Hint = "there is a second resources block", "move its arguments into the one in the task"
			b.report(in.header, problem)
		case !hasShell:
			b.report(in.header, problem)
		default:
			in.resources(&t.Resources)
		}
	})
}

// severalValuesHint says how a task gets all values of a reference. With rows, INPUT/* has the files of all partitions.
func severalValuesHint(s *sheaf.Split, ref string) string {
	if !s.HasRows() {
		return "write INPUT/*: a task sees only the files of its partition; ${item.key} is the key of its group"
	}
	return fmt.Sprintf(`replace shell by a task whose config has args = ["${%s}"], which is repeated for each row`, hclReference(ref))
}

// isGroupValue reports whether a reference is to a column of grouped rows. A variable can have it, if the rows agree in it.
func isGroupValue(s *sheaf.Split, ref string) bool {
	return s.GroupColumns() != nil && strings.HasPrefix(ref, "row.")
}

// enableItems gives the partitions of a split of files an item, and leaves them as they are: a group stays whole.
func enableItems(s *sheaf.Split) {
	if s == nil || s.HasItem() || s.HasRows() {
		return
	}
	s.Each = true
	if s.GroupBy != "" && s.BatchSize == 0 {
		s.BatchSize = int(intRangeFor("split.batch_size").max)
	}
}

// shellPrelude sets the default paths of a job's inputs and outputs, and returns the commands that link them into the working
// directory under their names. Those work with and without mounts. They are on one line, so that line numbers stay. The client
// removes the links, once background processes no longer need them.
func shellPrelude(j *sheaf.Job) string {
	defaultPaths(j.Inputs, j.Outputs)
	links := map[string]string{}
	for _, in := range j.MountedInputs() {
		links[in.Name] = "SHEAF_INPUT_"
	}
	for _, out := range j.Outputs {
		if out.Path != sheaf.WorkingDir {
			links[out.Name] = "SHEAF_OUTPUT_"
		}
	}
	prelude := shellscript.StrictMode
	for _, name := range slices.Sorted(maps.Keys(links)) { // valid names need no quotes
		prelude += shellscript.Link(links[name]+sheaf.VariableName(name), name)
	}
	return prelude
}

// PassReferences rewrites the script in an argument of a task, so that it gets the values of its references through variables.
func PassReferences(t *sheaf.Task, template string, isBash bool) (string, error) {
	script, refs, problem := referencesToVariables(template, isBash)
	if problem != nil {
		return "", problem
	}
	if t.Env == nil {
		t.Env = map[string]string{}
	}
	for i, ref := range refs {
		t.Env[valueVariable(i)] = "${" + ref + "}"
	}
	return sheaf.EscapeTemplate(script), nil
}

func valueVariable(i int) string { return shellscript.ValuePrefix + strconv.Itoa(i+1) }

// referencesToVariables replaces the run-time references of a script with variables, so that a value is one word and never code. It
// returns the reference of each variable.
func referencesToVariables(template string, isBash bool) (script string, refs []string, problem *sheaf.Error) {
	var uses []string
	text, err := sheaf.Expand(template, func(name string) (string, bool) {
		uses = append(uses, name)
		return "\x00", true
	})
	switch {
	case err != nil:
		return "", nil, withField("shell", err)
	case strings.TrimSpace(text) == "":
		return "", nil, sheaf.Invalid.New("shell is empty").WithHint("write the commands of the task")
	case strings.Count(text, "\x00") != len(uses):
		return "", nil, sheaf.Invalid.New("the script contains a NUL byte").WithHint("remove it")
	case len(uses) == 0:
		return text, nil, nil
	}
	var parts shellscript.Word
	for i, piece := range strings.Split(text, "\x00") {
		parts = append(parts, shellscript.Part{Text: piece})
		if i < len(uses) {
			parts = append(parts, shellscript.Part{Text: "${" + hclReference(uses[i]) + "}", ID: slices.Index(uses, uses[i]) + 1})
		}
	}
	s, err := shellscript.Rewrite(parts, shellscript.Options{Bash: isBash, Prefix: shellscript.ValuePrefix})
	if err != nil {
		return "", nil, withField("shell", err)
	}
	if len(s.Integers) > 0 { // the values are not known yet
		return "", nil, sheaf.Invalid.Errorf("%s cannot be used where the shell evaluates it as a number", s.Integers[0].Text).
			WithHintf(`assign it first, as in x=%s, and write $x there`, s.Integers[0].Text)
	}
	script = s.Body()
	for i, w := range s.Singles {
		refs = append(refs, uses[w[0].ID-1])
		if name := valueVariable(i); slices.ContainsFunc(s.Bare, func(bare shellscript.Word) bool { return slices.Equal(bare, w) }) {
			script = strings.ReplaceAll(script, `"${`+name+`}"`, shellscript.BareUse(name))
		}
	}
	return script, refs, nil
}
