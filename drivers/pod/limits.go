//go:build linux

package pod

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/internal/pod"
	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// diskInterval is the least time between two measurements. The kubelet needs ten seconds or more to notice a full disk.
	diskInterval = time.Second
	// diskPauseFactor keeps the measuring of many files at a tenth of a core.
	diskPauseFactor = 10
)

// watchDisk kills a task once the pod stores more than a limit, so that only the task fails: Kubernetes would evict the pod. stop reports
// whether it has.
func watchDisk(limit int64, kill func()) (stop func() bool) {
	ctx, cancel := context.WithCancel(context.Background())
	isFull := make(chan bool, 1)
	go func() {
		defer close(isFull)
		for pause := diskInterval; limit > 0 && wait.Sleep(ctx, pause) == nil; {
			began := time.Now()
			if usedBytes(pod.Root) > limit && ctx.Err() == nil {
				isFull <- true
				kill()
				return
			}
			pause = max(diskInterval, diskPauseFactor*time.Since(began))
		}
	}()
	return func() bool {
		cancel()
		return <-isFull
	}
}

// usedBytes measures a directory as the kubelet does: by its blocks, and each file once.
func usedBytes(dir string) (sum int64) {
	linked := map[uint64]bool{}
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // a task may be deleting it
		}
		if info, err := e.Info(); err == nil {
			if st := info.Sys().(*syscall.Stat_t); !linked[st.Ino] {
				if sum += st.Blocks * 512; st.Nlink > 1 {
					linked[st.Ino] = true
				}
			}
		}
		return nil
	})
	return sum
}

// oomKills returns the container's count of processes that the kernel has killed singly. A script may not notice such a kill.
func oomKills() string {
	for _, name := range []string{"memory.events", "memory/memory.oom_control"} {
		text, _ := os.ReadFile("/sys/fs/cgroup/" + name) // only one exists
		if _, rest, ok := strings.Cut(string(text), "oom_kill "); ok {
			count, _, _ := strings.Cut(rest, "\n")
			return count
		}
	}
	return ""
}
