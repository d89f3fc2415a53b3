package jobspec

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// input reads an input block.
func (b *block) input() sheaf.Input {
	in := sheaf.Input{Name: b.label}
	b.startTemplateArg("source", &in.Source)
	b.givenPath("source", &in.Source)
	b.pathArg("mount", &in.Mount)
	in.Where, in.Unless = b.cells("where"), b.cells("unless")
	var files []string
	if b.templateListArg("files", &files); files != nil {
		in.Files = &files
	}
	b.stringArg("region", &in.Region)
	b.boolArg("broadcast", &in.Broadcast)
	b.boolArg("upload", &in.Upload)
	b.boolArg("latest", &in.Latest)
	b.boolArg("allow_empty", &in.AllowEmpty)
	b.boolArg("allow_missing", &in.AllowMissing)
	b.reportUnknown()
	return in
}

func (c *checker) inputs(j *sheaf.Job) {
	inputs := j.Inputs
	if len(inputs) > maxBlocks {
		c.fail("inputs", fmt.Sprintf("there are %d inputs", len(inputs)), fmt.Sprint(maxBlocks),
			"put files that belong together below one source")
	}
	var names []string
	for i, in := range inputs {
		path := fmt.Sprintf("inputs[%d]", i)
		c.name(path+".name", "input", in.Name)
		c.locationURL(path+".source", "source", in.Source)
		if in.Upload && scheme(in.Source) != "file" {
			c.fail(path+".upload", fmt.Sprintf("source %s is not a path on this machine, so it cannot be uploaded", quoted(in.Source)), "",
				"leave out upload")
		}
		c.latestInput(path, in)
		c.rowFiles(path, j, in)
		c.selection(path, j, in)
		if !isLibraryMount(j, in.Mount) {
			c.mountPath(path+".mount", "mount", in.Mount, "/input")
		}
		names = append(names, in.Name)
	}
	c.unique("inputs", "input", names)
	c.uniqueVariables("inputs", "input", names)
}

// latestInput checks the settings for a source to which jobs publish.
func (c *checker) latestInput(path string, in sheaf.Input) {
	switch kind := scheme(in.Source); {
	case in.Latest && kind != "" && kind != "file" && kind != "upload" && !schemes.IsBucket(in.Source):
		c.fail(path+".latest", fmt.Sprintf("latest needs a place to which jobs publish, and source is a %s:// URL", kind),
			"a bucket or a directory", "leave latest out")
	case in.AllowMissing && !in.Latest:
		c.fail(path+".allow_missing", "allow_missing applies only to an input with latest", "", "add latest = true, or leave it out")
	}
}

// uniqueVariables checks that no two names lead to the same variable of the task.
func (c *checker) uniqueVariables(path, kind string, names []string) {
	seen := map[string]string{}
	for i, n := range names {
		v := sheaf.VariableName("SHEAF_" + kind + "_" + n)
		if other, ok := seen[v]; ok && other != n {
			c.fail(fmt.Sprintf("%s[%d].name", path, i), fmt.Sprintf("%ss %s and %s use the same variable %s",
				kind, quoted(other), quoted(n), v), "", "rename one of them")
		}
		seen[v] = n
	}
}

func (w *writer) input(in sheaf.Input) {
	w.open("input", in.Name)
	w.startTemplateArg("source", in.Source)
	w.stringArg("mount", in.Mount, "")
	w.templateListArg("files", in.FileList())
	w.cells("where", in.Where)
	w.cells("unless", in.Unless)
	w.stringArg("region", in.Region, "")
	w.boolArg("broadcast", in.Broadcast, false)
	w.boolArg("upload", in.Upload, false)
	w.boolArg("latest", in.Latest, in.NotLatest)
	w.boolArg("allow_empty", in.AllowEmpty, false)
	w.boolArg("allow_missing", in.AllowMissing, false)
	w.close()
}
