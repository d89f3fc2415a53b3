package jobspec

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/sheaf"
)

// maxSetupCommand keeps the command of a setup within the kernel's limit for one argument.
const maxSetupCommand = 64 << 10

// setup reads a setup block. A file without a block in the task is added to it, and the caller of [Parse] has to read it.
func (b *block) setup(t *sheaf.Task, task *block) {
	t.Setup = &sheaf.Setup{}
	t.Setup.Command, _ = b.rawStringArg("command")
	b.stringListArg("files", &t.Setup.Files)
	for i, path := range t.Setup.Files {
		path = strings.TrimPrefix(path, "./")
		t.Setup.Files[i] = path
		if !hasFile(t, path) {
			b.positions[task.field(fmt.Sprintf("files[%d].path", len(t.Files)))] = b.positions[b.field("files")]
			t.Files = append(t.Files, sheaf.JobFile{Path: path})
		}
	}
	b.reportUnknown()
}

func hasFile(t *sheaf.Task, path string) bool {
	return slices.ContainsFunc(t.Files, func(f sheaf.JobFile) bool { return f.Path == path })
}

func (c *checker) setup(path string, t *sheaf.Task) {
	s := t.Setup
	if s == nil {
		return
	}
	if t.Driver != "exec" {
		c.fail(path, fmt.Sprintf("driver %s does not support setup", quoted(t.Driver)), "",
			"use exec, or put the software into the image or module")
	}
	program, _, _ := strings.Cut(strings.TrimSpace(s.Command), " ")
	switch name, relative := strings.CutPrefix(program, "./"); {
	case program == "":
		c.fail(path+".command", "setup has no command", "", `write command = "./install.sh", and let it fill $`+sheaf.SetupDirVariable)
	case strings.IndexByte(s.Command, 0) >= 0:
		c.fail(path+".command", "the command of setup contains a NUL byte", "", "remove it")
	case len(s.Command) > maxSetupCommand:
		c.fail(path+".command", "the command of setup is too long", humanize.Comma(maxSetupCommand)+" bytes",
			"put it into a script, and add that to files")
	case relative && !strings.ContainsAny(name, "\t\n;&|<>()$`\\\"'*?[") && !s.Uses(name):
		c.fail(path+".command", fmt.Sprintf("setup runs %s, which is not among its files", quoted(program)), "",
			fmt.Sprintf("add %s to files", quoted(name)))
	case relative:
		c.setupScript(path+".command", t, name)
	}
	if len(s.Files) > MaxFiles {
		c.fail(path+".files", fmt.Sprintf("setup has %s files", humanize.Comma(int64(len(s.Files)))), humanize.Comma(MaxFiles),
			"pack them into an archive")
		return
	}
	for i, name := range s.Files {
		if !hasFile(t, name) {
			c.fail(fmt.Sprintf("%s.files[%d]", path, i), fmt.Sprintf("file %s of setup is not a file of the task", quoted(name)), "",
				"add it to the task's files")
		}
	}
}

// setupScript checks that the file which a setup runs can be started.
func (c *checker) setupScript(path string, t *sheaf.Task, name string) {
	for _, f := range t.Files {
		switch line, _, _ := bytes.Cut(f.Data, []byte("\n")); {
		case f.Path != name || f.Data == nil:
		case !f.Executable:
			c.fail(path, fmt.Sprintf("file %s of setup is not executable", quoted(name)), "", "run chmod +x on it, or write sh before it")
		case bytes.HasPrefix(line, []byte("#!")) && bytes.HasSuffix(line, []byte("\r")):
			c.fail(path, fmt.Sprintf("file %s of setup has Windows line endings", quoted(name)), "", "save it with Unix line endings")
		}
	}
}

func (w *writer) setup(s *sheaf.Setup) {
	if s == nil {
		return
	}
	w.open("setup", "")
	w.arg("command", quoteHeredoc(s.Command))
	w.stringListArg("files", s.Files)
	w.close()
}

// software checks the arguments that become a setup.
func (c *checker) software(j *sheaf.Job) {
	switch name := j.SoftwareArgument(); {
	case name == "":
	case j.Python && j.Conda != "":
		c.fail("python", "python and conda exclude each other", "", "list the Python packages under pip: in "+quoted(j.Conda))
	case j.Task.Setup != nil:
		c.fail(name, name+" and setup exclude each other", "", "leave one of them out")
	case j.Task.Driver != "exec":
		c.fail(name, name+" cannot be used with an image or a module", "", "leave it out, and put the software there")
	}
}
