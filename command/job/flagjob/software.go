package flagjob

import (
	"path/filepath"

	"github.com/sheaf-run/agent/command/job/software"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// addSoftware replaces conda or python in a job of the jobspec in dir by a setup.
func (b *Builder) addSoftware(job *sheaf.Job, dir string) error {
	name := job.SoftwareArgument()
	if name == "" {
		return nil
	}
	if b.Image != "" {
		return exit.Usagef("%s cannot be used with -image\nleave one of them out", name)
	}
	choice := software.Choice{Name: name, Conda: userfile.ExpandHome(job.Conda), Dir: dir, Command: jobfiles.Argv(&job.Task), Env: b.Env,
		IsLocal: b.Local, Inherits: b.InheritsVariables, ComparesSettings: b.LinkEnvironments, OnCopies: !b.Local}
	if choice.Conda != "" && !filepath.IsAbs(choice.Conda) {
		choice.Conda = hostpath.Join(dir, choice.Conda)
	}
	env, err := software.Load(b.UI, choice)
	if err != nil {
		return err
	}
	job.Conda, job.Python = "", false
	env.Apply(job)
	if r := job.Reduce; r != nil && r.Task.Driver == "exec" && r.Task.Setup == nil { // as it would get the job's image
		reducing := job.Reducing()
		env.Apply(reducing)
		r.Task = reducing.Task
	}
	return nil
}
