// Package drivertest is the conformance suite of task drivers. It checks, on a running driver, the behaviour
// that a client relies on. A driver's own test describes in a [Subject] how to create the driver and how to
// run the suite's program, and calls [Run].
//
// The program is one Go program with a verb for each tested behaviour (package drivertest/program). [Build]
// compiles it for the host, for an image or for wasip1. [Session] drives an Execute stream, and a driver's
// other tests may use it too.
package drivertest

import (
	"testing"

	"github.com/sheaf-run/agent/drivers"
)

// Subject is a driver under test.
type Subject struct {
	// New returns a driver that has not run anything yet, if possible through its real plugin process, and
	// cleans up after it with t.Cleanup. The suite calls Fingerprint, Recover, Prepare and Execute. Several
	// drivers may exist concurrently.
	New func(t *testing.T) drivers.Driver

	// Config returns the task config (JSON) that runs the suite's program with args. args[0] is the verb.
	Config func(t *testing.T, args ...string) []byte

	// Bad lists configs that Prepare must reject with class sheaf.Invalid, by their error.
	Bad map[string][]byte

	// Can lists the driver's capabilities; the suite checks them.
	Can Capabilities

	// Short is the number of short executions in the test at concurrency 8; 0 is 1,000.
	Short int

	// Memory is the memory limit of executions in bytes; 0 is 64 MiB. The program must be able to start in
	// it.
	Memory int64

	// Share is the Share of all executions; "" gives each its own sandbox.
	Share string

	// Env lists variables that a program may see in addition to the given ones, such as a container's HOME.
	Env []string
}

// Capabilities are the optional abilities of a driver.
type Capabilities struct {
	Program bool // runs the suite's program; false: only exit codes and output ("exit N", "print OUT ERR")
	Signals bool // Stop's signal reaches the program, which may catch it
	Mounts  bool // mounts appear at their targets, read-only enforced
	WorkDir bool // mounts with relative targets: files in the working directory, and "." for the directory itself
	Memory  bool // memory limit enforced and reported as out_of_memory
	Pids    bool // pids limit enforced and reported as out_of_pids
	Peak    bool // cpu_ms and peak_memory_bytes are measured
	Survive bool // an execution outlives the driver's process and Recover re-attaches to it

	NoSymlinks bool // a mount with no_symlinks is rejected if the path of its source has a link

	// Pool: executions with the same Share reuse a Linux container, which has mounts and its own PID, IPC and network namespaces.
	Pool bool
}
