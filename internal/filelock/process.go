package filelock

import (
	"strconv"

	"github.com/sheaf-run/agent/internal/procstat"
)

// hasEnded reports whether a PID is certainly that of a zombie, or of another process than the one with a start time, which may be "".
func hasEnded(pid int, start string) bool {
	state, actual := readProcess(pid)
	return state == "Z" || start != "" && actual != "" && actual != start
}

// readProcess returns the state and the start time of a process, or "".
func readProcess(pid int) (state, start string) {
	stat := procstat.Read(pid)
	if stat.State == "" {
		return "", ""
	}
	return stat.State, strconv.FormatUint(stat.Starttime, 10)
}
