package driverpb

import "fmt"

// PoolKey identifies the settings that are fixed when a sandbox is created. A driver that keeps sandboxes may reuse one only for
// executions with the same key, and with the same mount points if it cannot add them later.
func (x *Start) PoolKey() string {
	return fmt.Sprintf("%q %q %q %d %d %d", x.GetShare(), x.GetHandle(), x.GetNetwork(), x.GetCpuMhz(), x.GetMemoryBytes(), x.GetPids())
}
