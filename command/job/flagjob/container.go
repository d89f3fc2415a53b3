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

// UseImage turns an exec task into one of a container, which has the host's network like any other command.
func UseImage(t *sheaf.Task, driver, image string) {
	t.Driver = driver
	t.Network = sheaf.NetworkHost
	t.Config["image"] = sheaf.EscapeTemplate(image)
	t.Config["entrypoint"] = []any{t.Config["command"]}
	delete(t.Config, "command")
}

// ApplyImage gives Image to the tasks that were written as plain programs, and so expect an empty, writable working directory.
func (b *Builder) ApplyImage(job *sheaf.Job) {
	for _, t := range job.Tasks() {
		if b.Image != "" && t.Driver == "exec" {
			UseImage(t, "containerd", b.Image)
			t.Config[sheaf.CwdArgument] = "/tmp" // unless the task has files, which bring their own
		}
	}
}
