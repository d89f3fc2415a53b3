package jobspec

import (
	"fmt"
	"io/fs"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// workspace reads a workspace block.
func (b *block) workspace() *sheaf.Workspace {
	w := &sheaf.Workspace{}
	b.stringArg("project", &w.Project)
	b.stringArg("shared", &w.Shared)
	b.stringArg("items", &w.Items)
	b.stringArg("dir", &w.Dir)
	b.templateListArg("files", &w.Files)
	b.templateListArg("dirs", &w.Dirs)
	b.templateArg("stdin", &w.Stdin)
	b.reportUnknown()
	return w
}

// templateListArg reads a list of strings that may contain run-time references.
func (b *block) templateListArg(name string, dst *[]string) {
	e := b.expr(name)
	if e == nil {
		return
	}
	v, ok := b.configValue(b.field(name), e)
	if !ok || v == nil {
		return
	}
	list, ok := v.([]any)
	for _, x := range list {
		s, isString := scalarString(x)
		*dst, ok = append(*dst, s), ok && isString
	}
	if !ok {
		b.reportArg(name, name+" is not a list of strings", "", name+` = ["…", "…"]`)
	}
}

func (c *checker) workspace(j *sheaf.Job) {
	if j.Reduce != nil && j.Reduce.Task.Workspace != nil {
		c.fail("reduce.task.workspace", "a reduce cannot have a workspace", "", "leave it out")
	}
	const path = "task.workspace"
	w := j.Task.Workspace
	if w == nil {
		return
	}
	switch {
	case !runsProcesses(&j.Task):
		c.fail(path, fmt.Sprintf("driver %s does not support a workspace", quoted(j.Task.Driver)), "", "use exec, apptainer or containerd")
	case j.Task.Driver == "containerd" && w.Stdin != "":
		c.fail(path+".stdin", `driver "containerd" does not support stdin`, "", "use apptainer, or pass the data as a file")
	case len(j.Task.WorkingFiles()) > 0:
		c.fail(path, "a workspace cannot be used together with files that travel with the job", "", "put the files into its project")
	case !slices.ContainsFunc(j.Outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir }):
		c.fail(path, "a workspace needs an output for its new and changed files", "", `add output "files" { path = "." }`)
	case w.Project != "" && w.Project == w.Shared:
		c.fail(path+".shared", fmt.Sprintf("input %s is already the project", quoted(w.Shared)), "", "name another input")
	case w.Items == "" && (len(w.Files) > 0 || w.Stdin != ""):
		c.fail(path, "files and stdin need items", "", `name the input that has them: items = "NAME"`)
	case w.Items != "" && len(w.Files) == 0 && w.Stdin == "":
		c.fail(path+".items", "items needs files or stdin", "", `say what each partition gets, as in files = ["${row.path}"]`)
	case w.Items != "" && j.Split != nil && j.Split.Columns() == nil && j.Split.Rows == nil:
		c.fail(path+".items", "items cannot be used with a split of files", "", "use rows, sweep or count")
	case w.Dir != "" && !fs.ValidPath(w.Dir):
		c.fail(path+".dir", fmt.Sprintf("dir %s is not a clean relative path", quoted(w.Dir)), "", `write it as in "src/tools"`)
	}
	c.noNUL(path+".dir", "dir", w.Dir)
	c.workspaceInput(j, "project", w.Project, true)
	c.workspaceInput(j, "shared", w.Shared, true)
	c.workspaceInput(j, "items", w.Items, false)
	for i, s := range w.Files {
		c.template(fmt.Sprintf("%s.files[%d]", path, i), s)
	}
	for i, s := range w.Dirs {
		c.template(fmt.Sprintf("%s.dirs[%d]", path, i), s)
	}
	c.template(path+".stdin", w.Stdin)
}

// workspaceInput checks an argument that names an input.
func (c *checker) workspaceInput(j *sheaf.Job, arg, name string, broadcast bool) {
	var names []string
	for _, in := range j.Inputs {
		names = append(names, in.Name)
	}
	switch i := slices.Index(names, name); {
	case name == "":
	case i < 0:
		c.fail("task.workspace."+arg, fmt.Sprintf("there is no input %s", quoted(name)), "", didYouMean(name, names))
	case j.Inputs[i].Broadcast != broadcast:
		c.fail("task.workspace."+arg, fmt.Sprintf("input %s cannot be used for %s", quoted(name), arg), "",
			fmt.Sprintf("set broadcast = %t in it", broadcast))
	}
}

func (w *writer) workspace(x *sheaf.Workspace) {
	if x == nil {
		return
	}
	w.open("workspace", "")
	w.flush() // an empty one has an effect
	w.stringArg("project", x.Project, "")
	w.stringArg("shared", x.Shared, "")
	w.stringArg("items", x.Items, "")
	w.stringArg("dir", x.Dir, "")
	w.templateListArg("files", x.Files)
	w.templateListArg("dirs", x.Dirs)
	if x.Stdin != "" {
		w.arg("stdin", quoteTemplate(x.Stdin))
	}
	w.close()
}

func (w *writer) templateListArg(name string, templates []string) {
	var list []any
	for _, s := range templates {
		list = append(list, s)
	}
	if list != nil {
		w.arg(name, w.configValue(list))
	}
}
