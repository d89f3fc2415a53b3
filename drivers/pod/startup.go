//go:build linux

package pod

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/sheaf-run/agent/internal/pod"
	"github.com/sheaf-run/agent/internal/wait"
)

// startupTimeout is how long a client waits for its probe. Some virtual nodes run none.
const startupTimeout = 2 * time.Minute

// StartedMain is the startup probe. A kubelet runs it only after it has started all containers of the pod, and has recorded that.
func StartedMain() int {
	if err := os.WriteFile(pod.StartedFile, nil, 0o644); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// AwaitStartup waits for the startup probe, so that no task runs before the pod's sidecars.
func AwaitStartup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, startupTimeout)
	defer cancel()
	for wait.Sleep(ctx, 20*time.Millisecond) == nil {
		if _, err := os.Stat(pod.StartedFile); err == nil {
			return
		}
	}
}
