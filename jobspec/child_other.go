//go:build !linux

package jobspec

// childTimeout is the maximum running time of a child.
const childTimeout = childCPULimit

// limitProcess does nothing: Go's soft limit applies to the memory, and the parent limits the time.
func limitProcess() error { return nil }
