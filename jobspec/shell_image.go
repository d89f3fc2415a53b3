package jobspec

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// shellConfig lists what the config of a task may add to a shell with an image.
var shellConfig = []string{sheaf.RegistrySecret, sheaf.WritableRootArgument}

// shellImage reads the argument image. A reduce without one gets that of outer, the task of its job.
func (b *block) shellImage(t, outer *sheaf.Task, hasShell bool) (image string) {
	e := b.expr("image")
	switch {
	case e != nil && !hasShell:
		b.reportArg("image", "image belongs beside shell", "", `add shell = "…", or move it into the config of the task`)
	case e != nil:
		b.templateArg("image", &image)
		b.positions[b.field("task.config.image")] = e.Range()
	case hasShell && outer != nil:
		inheritImage(t, outer)
		image, _ = outer.Config["image"].(string)
	}
	return image
}

// inheritImage gives a task what it needs to get the image of another.
func inheritImage(t, from *sheaf.Task) {
	t.Driver = cmp.Or(t.Driver, from.Driver)
	if secret, ok := from.Config[sheaf.RegistrySecret]; ok {
		config := map[string]any{sheaf.RegistrySecret: secret}
		maps.Copy(config, t.Config)
		t.Config = config
	}
}

// checkShellTask reports whether a task leaves to shell what that sets.
func (b *block) checkShellTask(t *sheaf.Task, hasImage bool) bool {
	isAllowed := func(name string) bool { return slices.Contains(shellConfig, name) }
	switch others := slices.DeleteFunc(slices.Sorted(maps.Keys(t.Config)), isAllowed); {
	case !hasImage && (t.Driver != "" || t.Config != nil):
		b.reportArg("shell", "shell and the task's driver and config exclude each other", "",
			`keep only the other settings in the task; for a container, write image = "…" beside shell`)
	case t.Driver != "" && !t.IsContainer():
		b.reportArg("shell", "driver "+quoted(t.Driver)+" cannot run an image", "", "leave out the driver")
	case len(others) > 0:
		b.reportArg("shell", "shell and "+quoted(others[0])+" in the task's config exclude each other", "",
			"keep only registry_secret and writable_root there")
	default:
		return true
	}
	return false
}
