package jobdef

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
)

// containerEnv adds the variables that a container gets from the caller, as tasks on other machines do.
func containerEnv(w *workload.Work, env map[string]string) (map[string]string, error) {
	merged, err := w.Request.ForwardedEnv()
	if err != nil {
		return nil, err
	}
	maps.Copy(merged, w.Command.Functions())
	for name, value := range merged {
		merged[name] = sheaf.EscapeTemplate(value)
	}
	maps.Copy(merged, env)
	return merged, nil
}

// listHostPaths returns the directories outside the working directory that containers in place need.
func listHostPaths(w *workload.Work, checkpointDir string) ([]string, error) {
	req := w.Request
	if req.OnCopies() {
		return nil, nil
	}
	set, err := newBindSet()
	if err != nil {
		return nil, err
	}
	set.add(req.Output.Dir)
	for _, name := range req.Resume.Shared() {
		set.add(name)
	}
	if w.Pieces != nil {
		set.add(w.Pieces.Dir())
	}
	set.add(checkpointDir)
	if w.Pieces == nil {
		for item := range w.List.Len() {
			for _, file := range w.List.Files(item) {
				set.add(file)
			}
		}
	}
	fixed, _ := w.Command.Names()
	for _, name := range fixed {
		if !filepath.IsAbs(name.Text) { // others are the image's
			set.add(name.Text)
		}
	}
	if len(set.paths) > maxBinds {
		return nil, exit.Usagef("-image: the files are in more than %d directories outside this one\n"+
			"name a directory above them with -with", maxBinds)
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(set.paths)), func(p string) bool { return p == set.cwd }), nil
}
