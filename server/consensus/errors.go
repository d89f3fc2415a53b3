package consensus

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// ErrCorrupt is wrapped by every error about corrupted data on disk. The data is left unchanged.
var ErrCorrupt = errors.New("corrupt")

// ErrForeign is wrapped if a data directory belongs to another cluster, region or server, or to a newer version. The
// directory is left unchanged.
var ErrForeign = errors.New("not this server's data directory")

var errNewer = fmt.Errorf("%w: %w", ErrForeign, level.ErrNewer)

var errChecksum = errors.New("it does not match its checksum")

// corruptionError returns an error with the corrupt part, its file and a remedy.
func corruptionError(file, part string, cause error) error {
	return sheaf.Internal.Errorf("the raft store is corrupt: %s in %s", part, file).WithCause(fmt.Errorf("%w: %w", ErrCorrupt, cause)).
		WithField(file).
		WithHint("if other servers are alive, run `agent operator raft reset -data-dir " + agentDataDir(file) +
			"` and start this server: it gets the state from them; otherwise restore " + filepath.Join(agentDataDir(file), "server") +
			" from a backup")
}

// agentDataDir returns the agent's data directory for a file in server/raft.
func agentDataDir(file string) string {
	for dir := filepath.Dir(file); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if filepath.Base(dir) == "raft" {
			return filepath.Dir(filepath.Dir(dir))
		}
	}
	return "DIR"
}

// newerFormatError returns the error for a data directory whose log is at a level that this version does not support.
func newerFormatError(dir string, format int) error {
	return sheaf.Invalid.Errorf("data directory %s was written by a newer version: its format is %d, and this version reads up to %d",
		dir, format, dirFormat(level.Newest)).WithCause(errNewer).WithField("data_dir").
		WithHint("start the newer version; nothing in the directory was changed")
}

func foreignDirError(dir, reason string) *sheaf.Error {
	return sheaf.Invalid.Errorf("data directory %s cannot be used: %s", dir, reason).WithCause(ErrForeign).WithField("data_dir").
		WithHint("use another data directory; nothing in this one was changed")
}

// StepDownError from Config.Lead hands the leadership to another server.
type StepDownError struct {
	Successor Peer
	Cause     error
}

func (e *StepDownError) Error() string { return e.Cause.Error() }
