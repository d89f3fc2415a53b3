// Package localrun keeps a record of each `agent run` in the user's state directory, so that other commands can find, follow and stop it.
//
// The record is a directory with a status file that its command rewrites every few seconds. Readers use nothing but the files of that
// directory. So they work on any machine that shares the home directory, and never touch the data of a run.
package localrun

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// The files of a record.
const (
	statusFile = "status.json"
	stopFile   = "stop" // another command creates it
	// Only a detached command has these.
	StdoutFile = "stdout"
	StderrFile = "stderr"
)

const (
	// writeInterval is how often a command rewrites its status.
	writeInterval = 5 * time.Second
	// MaxFailures is how many failures a status names.
	MaxFailures = 5
)

// Silent is the state of a command that has not ended, and has stopped writing its status.
const Silent sheaf.RunStatus = "silent"

// Info is the content of a status file. Its JSON form extends that of a run on a cluster.
type Info struct {
	sheaf.RunStub
	Host      string   `json:"host"`
	PID       int      `json:"pid,omitempty"`
	Dir       string   `json:"directory"`
	Command   string   `json:"command"`
	Continue  string   `json:"continue,omitempty"` // the command that continues the run, if one can
	Detached  bool     `json:"detached,omitempty"`
	OnCluster bool     `json:"on_cluster,omitempty"` // a standing cluster has the run too
	Waiting   string   `json:"waiting,omitempty"`    // where, while no task can start
	Failures  []string `json:"first_failures,omitempty"`
	ExitCode  int      `json:"exit_code"` // of the command, once it has ended
	// EarlyStderr is how many bytes a detached command had printed to stderr when it submitted its run.
	EarlyStderr int64     `json:"early_stderr_bytes,omitempty"`
	Updated     time.Time `json:"updated"`
}

// Record is the directory of a command, with the status that was last read from it.
type Record struct {
	Info
	Path string `json:"-"`

	isConfirmed bool // it is silent, and was watched
}

// Read reads the record in a directory. It fails until the command has submitted its run. A status that shows an old time
// is Silent, which [Confirm] may correct.
func Read(path string) (*Record, error) {
	data, err := os.ReadFile(filepath.Join(path, statusFile))
	if err != nil {
		return nil, err
	}
	r := &Record{Path: path}
	if err := json.Unmarshal(data, &r.Info); err != nil {
		return nil, fmt.Errorf("read %s: %w", filepath.Join(path, statusFile), err)
	}
	if r.Ended == nil && time.Since(r.Updated) > silenceLimit {
		r.Status = Silent
	}
	return r, nil
}

// IsRunning reports whether the command has neither ended nor fallen silent.
func (s Info) IsRunning() bool { return s.Status == sheaf.RunRunning }

// IsOnThisHost reports whether the command was started on this machine.
func (s Info) IsOnThisHost() bool { return s.Host == hostname() }

// write replaces the status file atomically.
func (s Info) write(dir string) error {
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	name := filepath.Join(dir, statusFile)
	return durable.Replace(name, data)
}

func hostname() string {
	name, _ := os.Hostname() // it is only shown and compared
	return name
}

// workingDir returns the working directory without links, so that all paths to it find its runs.
func workingDir() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(dir)
}
