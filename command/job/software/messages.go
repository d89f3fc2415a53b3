package software

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
)

// reportPreset reports where the packages come from.
func reportPreset(ui *output.UI, req *request.Request, p *Preset) {
	hint := req.Software.Flag() + " installs from " + phrase.Escape(p.List)
	if len(p.Unused) > 0 {
		hint += " (not from " + strings.Join(p.Unused, ", ") + ")"
	}
	if len(p.Parents) > 0 {
		hint += " with the settings of " + phrase.Escape(strings.Join(p.Parents, " and "))
	}
	for _, name := range p.Unsent {
		ui.Warnf("%s does not send %q to the installer\nif its settings choose packages, copy them to %s",
			req.Software.Flag(), name, cmp.Or(phrase.Escape(req.Software.Conda), "this directory"))
	}
	if p.Stale {
		ui.Warnf("your uv does not confirm that %s is up to date, but its versions are installed\nrun: uv lock", phrase.Escape(p.List))
	}
	if len(p.Imported) > 0 {
		hint += "; your packages are not built, but imported from " + phrase.Escape(strings.Join(p.Imported, ", "))
	}
	if len(p.Unbuilt) > 0 {
		hint += "; these are only put on the import path, without their dynamic version or entry points: " +
			phrase.Escape(strings.Join(p.Unbuilt, ", "))
	}
	ui.Progressf("%s", hint)
	if req.OnCopies() {
		for _, name := range p.InPlace {
			ui.Warnf("%s does not send %q, so the nodes need it at that path\nto send it, give it a relative path in the project",
				req.Software.Flag(), name)
		}
	}
	program := filepath.ToSlash(req.Command[0])
	if strings.Contains(program, "/") && strings.HasPrefix(filepath.Base(program), "python") {
		ui.Warnf("%s does not see the packages of %s\nwrite python instead", phrase.Escape(req.Command[0]), req.Software.Flag())
	}
}

// suggestPreset points out that the caller's environment does not reach other machines.
func suggestPreset(ui *output.UI, req *request.Request) {
	active, flag := findActiveEnvironment()
	if active == "" || req.On.Inherits {
		return
	}
	_, ownPath := req.Tasks.Env["PATH"]
	switch {
	case !req.Remote.SharedFS:
		ui.Notef("the active environment %s does not travel; to build it on the nodes, add %s", phrase.Escape(active), flag)
	case !ownPath && !req.Tasks.Forwards("PATH"):
		ui.Notef("tasks do not use the active environment %s; add -env PATH if the nodes see it, or else %s", phrase.Escape(active), flag)
	}
}

// findActiveEnvironment returns the directory of the caller's environment, or "", and the flag that builds one of its kind. Conda's base
// does not count, because it is active in the shells of most of its users.
func findActiveEnvironment() (dir, flag string) {
	if dir := os.Getenv("VIRTUAL_ENV"); dir != "" {
		return dir, "-python"
	}
	if os.Getenv("CONDA_DEFAULT_ENV") == "base" {
		return "", ""
	}
	return os.Getenv("CONDA_PREFIX"), "-conda environment.yml"
}
