package trace

import "golang.org/x/sys/unix"

// A process that changes its mounts or its root sees other files than the tracer. Mostly it is a sandbox, to which the task's other
// processes pass the files that it needs.

// mountState is what the recorder knows about the mounts of a task.
type mountState struct {
	namespace string // of its first process; "" before its first call
	changed   bool   // by any of its processes
}

func (c call) changeMounts() {
	r := c.task
	r.mounts.changed = true
	if r.gap == "" {
		r.gap, r.minorGap = "it changes its mounts", true
	}
}

// hasOwnMounts reports whether the process that makes a call sees the files that the task began with. If not, it notes a program.
func (c call) hasOwnMounts(number uint32) bool {
	mounts := &c.task.mounts
	if mounts.namespace == "" {
		mounts.namespace, _ = c.readLink("ns/mnt") // the handler reports a process that cannot be read
	}
	if !mounts.changed {
		return true
	}
	namespace, _ := c.readLink("ns/mnt")
	if root, _ := c.readLink("root"); root == "/" && namespace == mounts.namespace {
		return true
	}
	if number == unix.SYS_EXECVE || number == unix.SYS_EXECVEAT {
		c.task.noteGap("it runs a program with other mounts")
	}
	return false
}
