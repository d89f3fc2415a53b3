// Package procstat reads the status of a process on Linux.
package procstat

import "github.com/prometheus/procfs"

// Read returns the content of /proc/PID/stat. It is zero if the process is gone, and on other systems.
func Read(pid int) procfs.ProcStat {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStat{}
	}
	stat, _ := process.Stat() // it may have exited by now
	return stat
}
