package statedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	descriptionFile = "description"
	// maxCommandBytes limits the command in a description. The shell may have expanded a glob.
	maxCommandBytes = 1 << 10
)

// Description says whose a state is. That of 0.5.0 and before has none until its next run.
type Description struct {
	Dir     []byte   `json:"dir"` // Describe sets it. JSON would change a string that is not UTF-8
	Command string   `json:"command"`
	Out     string   `json:"out,omitempty"`
	Ignore  []string `json:"ignore,omitempty"` // the globs of -ignore
	// IsLasting means that the state records finished work, and stays as long as Dir does. Once set, it stays set.
	IsLasting bool `json:"lasting,omitempty"`
	// PythonStore is the name of the file in which the Python package keeps the results, or "".
	PythonStore string `json:"python_store,omitempty"`
}

// Describe records whose the state is. warn, which may be nil, gets the warnings about the user's state.
func (d *Dir) Describe(warn func(...string), now Description) {
	d.warn = warn
	root := filepath.Dir(filepath.Dir(d.Path))
	if warn != nil && now.IsLasting && strings.HasPrefix(filepath.Base(root), fallbackPrefix) {
		warn(fmt.Sprintf("the state of this command is in %q, which a restart may empty, because your state directory is not usable\n"+
			"set XDG_STATE_HOME to a directory of yours that lasts", root))
	}
	now.Dir, now.Command = []byte(userfile.RealPath(".")), sheaf.Shorten(now.Command, maxCommandBytes)
	now.IsLasting = now.IsLasting || readDescription(d.Path).IsLasting
	now.write(d.Path)
}

// write replaces the description of the state at a path, whose directory exists.
func (d Description) write(path string) {
	data, _ := json.Marshal(d) // strings and booleans
	name := filepath.Join(path, descriptionFile)
	if old, _ := os.ReadFile(name); string(old) != string(data) {
		_ = durable.Replace(name, data) // without it, the content of the state decides
	}
	_ = os.Remove(filepath.Join(path, missingFile)) // mostly there is none
}

// readDescription returns the description of a state. If it has none, its content shows whether it lasts.
func readDescription(path string) (d Description) {
	if data, err := os.ReadFile(filepath.Join(path, descriptionFile)); err == nil && json.Unmarshal(data, &d) == nil {
		return d
	}
	return Description{IsLasting: !isTemporary(filepath.Base(path)) && hasFinishedWork(path)}
}

// hasFinishedWork reports whether a state is a pipeline's, or has traces or items that tasks have changed.
func hasFinishedWork(path string) bool {
	if _, err := os.Stat((&Dir{Path: path}).AgentDir()); err == nil {
		return true
	}
	found, err := journal.AnySuccess(path, func(s *journal.TaskRecord) bool { return len(s.Trace) > 0 || s.ModifiedItems() })
	return found || err != nil && !errors.Is(err, fs.ErrNotExist)
}

// pythonStore returns the path of the PythonStore of the state at a path, or "".
func (d Description) pythonStore(path string) string {
	if !filepath.IsLocal(d.PythonStore) {
		return ""
	}
	return filepath.Join(pythonDir(filepath.Dir(path)), d.PythonStore)
}

// pythonDir returns the directory of the Python package's stores, given that of the states.
func pythonDir(runs string) string { return filepath.Join(runs, "..", "..", "sheaf-python") }

// NewerError is the error about the state at a path that a later release has written.
func NewerError(path string) error {
	return sheaf.Conflict.Errorf("cannot use the state in %q", path).WithCause(level.ErrNewer).
		WithHintf("use that release, or forget the finished work with: agent state remove %s", filepath.Base(path))
}
