package fingerprint

import (
	"strconv"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Allocation is the part of a machine that a batch scheduler has granted. Zero fields are unknown. Sites that do not use cgroups or CPU
// affinity state it only in variables.
type Allocation struct {
	Cores  int
	Memory sheaf.Size
	End    time.Time
}

// SlurmAllocation reads Slurm's variables.
func SlurmAllocation(getenv func(string) string) Allocation {
	number := func(name string) int64 {
		n, err := strconv.ParseInt(getenv(name), 10, 64)
		if err != nil || n < 0 || n > 1<<40 {
			return 0
		}
		return n
	}
	a := Allocation{Cores: int(min(number("SLURM_CPUS_ON_NODE"), 1<<20)), Memory: sheaf.Size(number("SLURM_MEM_PER_NODE") << 20)}
	if a.Memory == 0 {
		a.Memory = sheaf.Size(min(number("SLURM_MEM_PER_CPU")*int64(a.Cores), 1<<40) << 20)
	}
	if end := number("SLURM_JOB_END_TIME"); end > 0 {
		a.End = time.Unix(end, 0)
	}
	return a
}
