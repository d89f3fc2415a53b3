//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// printState prints all that an earlier task could have changed, as lines of "name: value". The last line identifies the container.
func printState() {
	show := func(name string, value any) {
		fmt.Printf("%s: %s\n", name, strings.Join(strings.Fields(fmt.Sprint(value)), " "))
	}
	for _, dir := range []string{"/tmp", "/run", "/dev", "/dev/shm", "/dev/mqueue", "/in", "/out"} {
		show(dir, describeDir(dir))
	}
	show("input", readFile("/in/a"))
	for _, kind := range []string{"shm", "sem", "msg"} {
		show("System V "+kind, countRows("/proc/sysvipc/"+kind))
	}
	show("connections", countRows("/proc/net/tcp"))
	show("processes", len(must(filepath.Glob("/proc/[0-9]*"))))
	for line := range strings.Lines(readFile("/proc/self/limits")) {
		const nameWidth = 26
		show(strings.TrimSpace(line[:nameWidth]), line[nameWidth:])
	}
	scheduling := must(unix.SchedGetAttr(0, 0))
	show("niceness", scheduling.Nice)
	show("scheduling policy", scheduling.Policy)
	ioPriority, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, ioprioWhoProcess, 0, 0) // constant without kernel support
	show("IO priority", ioPriority)
	show("CPU mask", statusField("self", "Cpus_allowed_list"))
	show("umask", statusField("self", "Umask"))
	show("oom_score_adj", readFile("/proc/self/oom_score_adj"))
	show("coredump_filter", readFile("/proc/self/coredump_filter"))
	show("working directory", must(os.Getwd()))
	show("flags of stdout", must(unix.FcntlInt(1, unix.F_GETFL, 0)))
	for _, path := range []string{"/tmp/written", "/out/written"} {
		check(os.WriteFile(path, nil, 0o644))
	}
	// The kernel reuses the numbers of namespaces, so the time at which /proc was mounted is part of the identity.
	show("container", fmt.Sprint(pidNamespace(), " ", must(os.Stat("/proc")).ModTime().UnixNano()))
}

// describeDir returns the mode and the entries of a directory.
func describeDir(dir string) string {
	info, err := os.Stat(dir)
	if err != nil {
		return err.Error()
	}
	words := []string{info.Mode().String()}
	for _, e := range must(os.ReadDir(dir)) {
		words = append(words, e.Name())
	}
	return strings.Join(words, " ")
}

func pidNamespace() string { return must(os.Readlink("/proc/self/ns/pid")) }

// countRows counts the lines of a table in /proc, without its header.
func countRows(path string) int { return strings.Count(readFile(path), "\n") - 1 }

// statusField returns the first value of a line in the status of a process.
func statusField(pid, name string) string {
	_, rest, _ := strings.Cut(readFile("/proc/"+pid+"/status"), "\n"+name+":")
	return strings.Fields(rest)[0]
}

func readFile(path string) string { return string(must(os.ReadFile(path))) }

func must[T any](value T, err error) T {
	check(err)
	return value
}
