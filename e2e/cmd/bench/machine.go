package main

import (
	"bufio"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Machine describes the machine that the figures come from.
type Machine struct {
	CPU        string `json:"cpu"`
	Processors int    `json:"processors"`
	MemoryMB   int64  `json:"memory_mb"`
	Kernel     string `json:"kernel"`
	Go         string `json:"go"` // version of Go that built this program
	Load       string `json:"load"`
}

func (m Machine) String() string {
	return fmt.Sprintf("%s, %d CPUs, %d MB, Linux %s, %s; load before: %s", m.CPU, m.Processors, m.MemoryMB, m.Kernel, m.Go, m.Load)
}

// tmpfsMagic is the type that statfs reports for an in-memory file system.
const tmpfsMagic = 0x01021994

// describeMachine describes this machine. It rejects a directory in memory, where syncs cost nothing.
func describeMachine(dir string) (Machine, error) {
	var fsys syscall.Statfs_t
	if err := syscall.Statfs(dir, &fsys); err != nil {
		return Machine{}, fmt.Errorf("stat the file system of %s: %w", dir, err)
	}
	if fsys.Type == tmpfsMagic {
		return Machine{}, fmt.Errorf("%s is on tmpfs, where syncs are free: choose a directory on disk with -dir", dir)
	}
	if free := int64(fsys.Bavail) * fsys.Bsize; free < maxDisk {
		return Machine{}, fmt.Errorf("%s has %d MB free, and %d may be needed: choose another with -dir", dir, free>>20, int64(maxDisk)>>20)
	}
	m := Machine{Processors: runtime.NumCPU(), Go: runtime.Version()}
	m.CPU = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(readField("/proc/cpuinfo", "model name")), ":"))
	if kb, err := strconv.ParseInt(strings.Fields(readField("/proc/meminfo", "MemTotal:") + " 0")[0], 10, 64); err == nil {
		m.MemoryMB = kb >> 10
	}
	m.Kernel = readTrimmed("/proc/sys/kernel/osrelease")
	if load := strings.Fields(readTrimmed("/proc/loadavg")); len(load) > 0 {
		m.Load = load[0]
	}
	return m, nil
}

func readTrimmed(path string) string {
	b, _ := os.ReadFile(path)
	return strings.TrimSpace(string(b))
}

// readField returns the rest of the first line of a file that begins with key, or "".
func readField(path, key string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if rest, ok := strings.CutPrefix(lines.Text(), key); ok {
			return rest
		}
	}
	return ""
}

// maxDisk bounds the disk space of a part, in bytes. The uploads and their copies need 5 GiB;
// more is a leak that must not fill the machine's disk.
const maxDisk = 6 << 30

// diskCheckInterval is how often the written bytes are counted.
const diskCheckInterval = 2 * time.Second

// guardDisk fails a part that writes too much. Counting its files would disturb the measurement, so that happens only
// once the file system has lost as much space.
func guardDisk(ctx context.Context, dir string, fail context.CancelCauseFunc) {
	before := diskFree(dir)
	tick := time.NewTicker(diskCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if before > maxDisk && before-diskFree(dir) < maxDisk {
				continue
			}
			if n := diskUsed(dir); n > maxDisk {
				fail(fmt.Errorf("the agents wrote %d MB, more than the limit of %d MB", n>>20, int64(maxDisk)>>20))
				return
			}
		}
	}
}

// diskFree returns the free bytes of dir's file system, or 0 if they are unknown.
func diskFree(dir string) int64 {
	var st syscall.Statfs_t
	_ = syscall.Statfs(dir, &st)
	return int64(st.Bavail) * st.Bsize
}

// diskUsed returns the disk space of the files below dir, in bytes.
func diskUsed(dir string) int64 {
	var sum int64
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // deleted in the meantime
		}
		if info, err := d.Info(); err == nil {
			if st, ok := info.Sys().(*syscall.Stat_t); ok {
				sum += st.Blocks * 512
			}
		}
		return nil
	})
	return sum
}
