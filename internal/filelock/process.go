package filelock

import (
	"bytes"
	"os"
	"strconv"
	"strings"
)

// hasEnded reports whether a PID is certainly that of a zombie, or of another process than the one with a start time, which may be "".
func hasEnded(pid int, start string) bool {
	state, actual := readProcess(strconv.Itoa(pid))
	return state == "Z" || start != "" && actual != "" && actual != start
}

// readProcess returns the state and the start time of an entry of /proc, or "".
func readProcess(name string) (state, start string) {
	const startField = 19                             // after the program's name
	data, _ := os.ReadFile("/proc/" + name + "/stat") // only Linux has it
	fields := strings.Fields(string(data[bytes.LastIndexByte(data, ')')+1:]))
	if len(fields) <= startField {
		return "", ""
	}
	return fields[0], fields[startField]
}
