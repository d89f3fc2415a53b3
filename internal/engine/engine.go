// Package engine speaks with Docker and Podman through the user's own command, which knows their contexts, logins and proxies. It decides
// whether a local command needs one of them (choose.go), and finds their images (image.go). The driver apptainer starts the containers.
package engine

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// queryTimeout bounds a request that only reads. A daemon may hang, and Podman's first command sets up its storage.
const queryTimeout = 15 * time.Second

// Engine is Docker or Podman.
type Engine struct {
	Program  string // docker or podman, in PATH
	IsPodman bool   // a program named docker may be Podman
	// IsRootless reports that root in a container is the user. Otherwise it is the machine's root.
	IsRootless bool
	IsService  bool // Podman's command is only the client of a service

	options         Options
	deletesUntagged bool // a build deletes the image that had its tag

	mu     sync.Mutex
	images map[string]*Image // by reference, so that a build or a push during the command changes nothing
	holds  map[string]*hold  // by the IDs of their images
}

// open returns the engine behind a program, if it responds.
func open(ctx context.Context, program string, options Options) (*Engine, error) {
	var info struct {
		SecurityOptions, ServerErrors []string    // Docker's
		DriverStatus                  [][2]string // Docker's
		Host                          *struct {   // Podman's
			Security        struct{ Rootless bool }
			ServiceIsRemote bool
		}
	}
	if err := query(ctx, &info, program, "info", "--format", "{{json .}}"); err != nil {
		return nil, err
	}
	if len(info.ServerErrors) > 0 { // Docker exits with 0
		return nil, fmt.Errorf("%s info: %s", program, info.ServerErrors[0])
	}
	e := &Engine{Program: program, IsPodman: info.Host != nil, options: options, images: map[string]*Image{}, holds: map[string]*hold{}}
	e.deletesUntagged = slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"})
	e.IsRootless = slices.Contains(info.SecurityOptions, "name=rootless") || e.IsPodman && info.Host.Security.Rootless
	e.IsService = e.IsPodman && info.Host.ServiceIsRemote
	return e, nil
}

// query runs a command that prints JSON.
func query(ctx context.Context, result any, program string, args ...string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, queryTimeout, errNoResponse)
	defer cancel()
	var stdout, stderr bytes.Buffer
	if err := run(ctx, &stdout, &stderr, program, args...); err != nil {
		return commandError(program, args[0], stderr.String(), err)
	}
	if err := json.Unmarshal(stdout.Bytes(), result); err != nil {
		return commandError(program, args[0], "", err)
	}
	return nil
}

var errNoResponse = fmt.Errorf("no response within %s", queryTimeout)

// run runs a command. If ctx ends it, the error is the context's cause.
func run(ctx context.Context, stdout, stderr io.Writer, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	cmd.WaitDelay = time.Second // Podman leaves a process that may keep the pipes open
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// commandError prefers what a command has printed to its exit code.
func commandError(program, verb, message string, err error) error {
	if _, hasExited := errors.AsType[*exec.ExitError](err); hasExited && strings.TrimSpace(message) != "" {
		err = errors.New(strings.TrimSpace(message))
	}
	return fmt.Errorf("%s %s: %w", program, verb, err)
}
