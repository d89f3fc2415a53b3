package sheaf

import (
	"fmt"
	"slices"
)

// SetupDirVariable names the directory that a setup fills, and in which tasks find its result.
const SetupDirVariable = "SHEAF_SETUP_DIR"

// Setup installs the software of a task. It runs once per node, namespace and digest.
type Setup struct {
	Command string   `json:"command"`         // a script for sh
	Files   []string `json:"files,omitempty"` // paths of the task's files that it finds in its working directory
}

// Uses reports whether a setup, which may be nil, gets the task's file with this path.
func (s *Setup) Uses(path string) bool { return s != nil && slices.Contains(s.Files, path) }

// SetupDigest identifies the command and the files of the task's setup. It is "" without a setup.
func (t *Task) SetupDigest() string {
	if t.Setup == nil {
		return ""
	}
	facts := []TaskFact{{"command", t.Setup.Command}}
	for _, path := range slices.Compact(slices.Sorted(slices.Values(t.Setup.Files))) {
		file := JobFile{Path: path}
		if i := slices.IndexFunc(t.Files, func(f JobFile) bool { return f.Path == path }); i >= 0 {
			file = t.Files[i]
		}
		facts = append(facts, fileFact(file))
	}
	return fmt.Sprintf("sha256:%x", TaskKey(facts))
}

// WorkingFiles returns the files that the task finds in its working directory. If that directory is the user's, or a copy of it, the
// files of the setup are not among them.
func (t *Task) WorkingFiles() []JobFile {
	if _, inPlace := t.Config[WorkDirArgument]; t.Setup == nil || !inPlace && t.Workspace == nil {
		return t.Files
	}
	return slices.DeleteFunc(slices.Clone(t.Files), func(f JobFile) bool { return t.Setup.Uses(f.Path) })
}
