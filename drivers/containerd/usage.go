package containerd

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// usage holds the counters of a container's cgroup. They are read after the program's exit and before the
// container is removed.
type usage struct {
	cpu      time.Duration
	peak     int64 // bytes
	oomKills int64
	pidsHits int64
}

func readUsage(group string) usage {
	if group == "" {
		return usage{}
	}
	if _, err := os.Stat(filepath.Join(cgroupRoot, "memory", group)); err == nil {
		return usage{
			cpu:      time.Duration(readCgroupInt("cpuacct", group, "cpuacct.usage")),
			peak:     readCgroupInt("memory", group, "memory.max_usage_in_bytes"),
			oomKills: readCgroupField("memory", group, "memory.oom_control", "oom_kill"),
			pidsHits: readCgroupField("pids", group, "pids.events", "max"),
		}
	}
	return usage{
		cpu:      time.Duration(readCgroupField("", group, "cpu.stat", "usage_usec")) * time.Microsecond,
		peak:     readCgroupInt("", group, "memory.peak"),
		oomKills: readCgroupField("", group, "memory.events", "oom_kill"),
		pidsHits: readCgroupField("", group, "pids.events", "max"),
	}
}

func readCgroupFile(controller, group, file string) string {
	b, err := os.ReadFile(filepath.Join(cgroupRoot, controller, group, file))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// readCgroupInt reads a file with one number, 0 if it cannot.
func readCgroupInt(controller, group, file string) int64 {
	n, _ := strconv.ParseInt(readCgroupFile(controller, group, file), 10, 64)
	return n
}

// readCgroupField reads the number after a name in a file of names and numbers.
func readCgroupField(controller, group, file, name string) int64 {
	for line := range strings.SplitSeq(readCgroupFile(controller, group, file), "\n") {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			n, _ := strconv.ParseInt(rest, 10, 64)
			return n
		}
	}
	return 0
}
