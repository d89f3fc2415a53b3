//go:build !linux

package agent

import (
	"context"
	"runtime"

	"github.com/sheaf-run/agent/sheaf"
)

func (a *Agent) buildClients(string) error { return errNeedsLinux }

// Join runs a transient client, which needs Linux.
func Join(context.Context, JoinOptions) error { return errNeedsLinux }

// AdoptNode needs a client's data directory, so it works only on Linux.
func AdoptNode(string) (sheaf.NodeID, error) { return "", errNeedsLinux }

// Cores returns the number of cores that this process may use.
func Cores() int { return runtime.NumCPU() }

// TempDir creates nothing on this system, where no local run can start.
func TempDir() (path string, remove func() error, err error) {
	return "", func() error { return nil }, nil
}

func (a *Agent) checkClient() error { return errNeedsLinux }

// ForgetCluster needs a client's data directory, so it works only on Linux.
func ForgetCluster(string) error { return errNeedsLinux }
