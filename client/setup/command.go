package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// Timeout ends a hung installer. Large environments take minutes, and compiling them an hour.
	Timeout = 2 * time.Hour
	// minMemory and minPids are the lowest limits of a setup. Solvers and compilers need far more than a small task.
	minMemory, minPids = 4 << 30, 1024
)

// Host has the node's part in the variables of setups and their tasks.
type Host struct {
	Environ  []string // of the agent
	TaskPath string   // PATH of tasks that set none
	// SharesCache lets installers use their usual caches. It suits an agent with one user.
	SharesCache bool
	// OnBuild, if set, is called when a build begins.
	OnBuild func()
}

// Digest identifies the environment of a task on this host, whose variables may choose other packages.
func (h Host) Digest(task *sheaf.Task) string {
	if settings := envvar.InstallerSettings(h.Environ); len(settings) > 0 {
		return fmt.Sprint(task.SetupDigest(), settings) // in the order of their names
	}
	return task.SetupDigest()
}

// Start returns the execution that builds a task's environment in dir. files are the mounts of all files of the task.
func (h Host) Start(id string, task *sheaf.Task, files []*driverpb.Mount, dir, scratch string) (*driverpb.Start, error) {
	// A task of a local agent may have the caller's stdin, which the setup must leave to it. One pipe keeps its messages in order.
	config, err := json.Marshal(map[string]any{"command": "/bin/sh",
		"args": []string{"-ec", "exec </dev/null 2>&1; " + task.Setup.Command}})
	if err != nil {
		return nil, err
	}
	limits := task.Resources.Limits()
	s := &driverpb.Start{Execution: id, Handle: id, ConfigJson: config, CpuMhz: int64(limits.CPU), Network: sheaf.NetworkHost,
		WorkDir: filepath.Join(scratch, "work")}
	if limits.Memory > 0 {
		s.MemoryBytes = max(int64(limits.Memory), minMemory)
	}
	if limits.Pids > 0 {
		s.Pids = max(int64(limits.Pids), minPids)
	}
	for _, m := range files {
		if task.Setup.Uses(m.GetTarget()) {
			s.Mounts = append(s.Mounts, m)
		}
	}
	path := h.TaskPath
	for _, v := range h.Environ {
		name, value, _ := strings.Cut(v, "=")
		if name == "PATH" && value != "" {
			path = value + ":" + h.TaskPath
		} else if envvar.IsForInstallers(name) {
			s.Env = append(s.Env, v)
		}
	}
	s.Env = append(s.Env, "PATH="+path, sheaf.SetupDirVariable+"="+dir, "SHEAF_EXECUTION_ID="+id)
	if !h.SharesCache {
		s.Env = append(s.Env, "XDG_CACHE_HOME="+filepath.Join(scratch, "cache"))
	}
	slices.Sort(s.Env)
	return s, os.Mkdir(s.WorkDir, 0o755)
}

// Failure returns the error of a build that has ended, or nil. output is the end of what it has printed.
func Failure(x *driverpb.Exited, output string) error {
	var reason string
	switch {
	case x.GetOutOfMemory():
		reason = fmt.Sprintf("it ran out of memory (limit: the task's, and at least %d GiB)", minMemory>>30)
	case x.GetError() != "":
		reason = x.GetError()
	case x.GetSignal() != "":
		reason = "it was killed by " + x.GetSignal()
	case x.GetExitCode() != 0:
		reason = fmt.Sprint("exit code ", x.GetExitCode())
	default:
		return nil
	}
	return errors.New(strings.TrimSpace(reason + "\n" + output))
}
