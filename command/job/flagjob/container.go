package flagjob

import (
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/sheaf"
)

// containerFlags set arguments of a container task. Each replaces the setting of a jobspec.
type containerFlags struct {
	entrypoint, cwd string
	writableRoot    bool
}

func (f *containerFlags) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.entrypoint, "entrypoint", "", "run this `PROGRAM` instead of the image's entrypoint; '' runs only the command")
	flags.Lookup("entrypoint").Annotations = map[string][]string{ignored.EmptyHasEffect: nil}
	flags.StringVar(&f.cwd, "cwd", "", "start in this `DIR` of the container, instead of the image's working directory")
	flags.BoolVar(&f.writableRoot, "writable-root", false, "let each task change the image's files; the changes end with it")
}

// apply changes the task by the flags that are set. The caller checks the job.
func (f *containerFlags) apply(t *sheaf.Task, flags *pflag.FlagSet) error {
	for _, setting := range []struct {
		flag, argument string
		value          any
	}{
		{"entrypoint", sheaf.EntrypointArgument, []any{sheaf.EscapeTemplate(f.entrypoint)}},
		{"cwd", sheaf.CwdArgument, sheaf.EscapeTemplate(trimSlash(f.cwd))},
		{"writable-root", sheaf.WritableRootArgument, f.writableRoot},
	} {
		switch {
		case !flags.Changed(setting.flag):
		case !t.IsContainer():
			return exit.Usagef("-%s needs a container: add -image", setting.flag)
		default:
			t.Config[setting.argument] = setting.value
		}
	}
	return nil
}

// ApplyImage gives Image to the tasks that were written as plain programs.
func (b *Builder) ApplyImage(job *sheaf.Job) {
	if b.Image != "" {
		*job = *job.WithImage(b.Image)
	}
}
