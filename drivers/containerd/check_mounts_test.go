package containerd

import (
	"os"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// TestOtherPIDNamespace: a number from containerd may mean nothing here, or a process that is no container.
func TestOtherPIDNamespace(t *testing.T) {
	for _, pid := range []uint32{uint32(os.Getpid()), 1 << 30} {
		if isVisible(pid) {
			t.Errorf("process %d is taken for a container", pid)
		}
	}
}

// TestCheckMounts: the runtime may have mounted another directory than the driver opened. This process stands for the container.
func TestCheckMounts(t *testing.T) {
	proc := &driverpb.Mount{Source: "/proc", Target: "/proc", NoSymlinks: true}
	for name, tt := range map[string]struct {
		mounts []*driverpb.Mount
		ok     bool
	}{
		"the source":          {[]*driverpb.Mount{proc}, true},
		"another directory":   {[]*driverpb.Mount{{Source: "/dev", Target: "/proc", NoSymlinks: true}}, false},
		"one mount for two":   {[]*driverpb.Mount{proc, proc}, false},
		"inside of one mount": {[]*driverpb.Mount{{Source: "/proc/1", Target: "/proc/1", NoSymlinks: true}}, false},
	} {
		sources, err := openSources(tt.mounts)
		if err != nil {
			t.Fatal(err)
		}
		if err := checkMounts(uint32(os.Getpid()), sources); (err == nil) != tt.ok {
			t.Errorf("%s: got %v, want success: %t", name, err, tt.ok)
		}
		closeSources(sources)
	}
}
