package run

import (
	"os"

	"github.com/sheaf-run/agent/command/job/software"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// loadSoftware returns the environment that the flags give to the tasks of a command.
func loadSoftware(ui *output.UI, req *request.Request) (*software.Environment, error) {
	switch {
	case req.Image.Archive != "":
		return software.OfArchive(req.Image.Archive), nil
	case req.Image.IsSet():
		return new(software.Environment), nil
	case !req.Software.IsSet():
		suggestPreset(ui, req)
		return new(software.Environment), nil
	}
	return software.Load(ui, software.Choice{Name: req.Software.Flag(), Conda: userfile.ExpandHome(req.Software.Conda), Dir: ".",
		Command: req.Command, With: req.Resume.Shared(), Env: req.Tasks.Env, Forwards: req.Tasks.EnvArgs, IsLocal: req.On.Local,
		Inherits: req.InheritsVariables(), ComparesSettings: req.InheritsVariables(), OnCopies: req.OnCopies()})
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
