package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// Timeout ends a hung installer. Large environments take minutes, and compiling them an hour.
	Timeout = 2 * time.Hour
	// minMemory and minPids are the lowest limits of a setup. Solvers and compilers need far more than a small task.
	minMemory, minPids = 4 << 30, 1024
)

var (
	// inherited matches the names of the agent's variables that tell installers where packages are.
	inherited = regexp.MustCompile(`(?i)^((http|https|all|no)_proxy|ssl_cert_(file|dir)|(requests|curl)_ca_bundle|node_extra_ca_certs|` +
		`(uv|pip|conda|mamba|npm_config|cargo_registries|renv_config)_.*|(conda|mamba)rc|go(no)?(proxy|sumdb)|goprivate)$`)
	// private matches the exceptions: caches that namespaces would share, the agent's own environment, and credentials for publishing.
	private = regexp.MustCompile(`(?i)cache|pkgs_dirs|prefix|_default_env|_shlvl|_publish_`)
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
		if name, value, _ := strings.Cut(v, "="); name == "PATH" && value != "" {
			path = value + ":" + h.TaskPath
		} else if inherited.MatchString(name) && !private.MatchString(name) {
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
