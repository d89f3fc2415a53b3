package sheaf

// Usage compares what the partitions of a run used with what they requested. It counts the last attempt of each partition that
// has succeeded or failed.
type Usage struct {
	Partitions    int   `json:"partitions"`        // number of partitions that are counted
	Killed        int   `json:"killed,omitempty"`  // partitions that failed for memory
	PeakMem       int64 `json:"peak_memory_bytes"` // the highest of all partitions; 0 if the driver does not measure it
	PeakPartition int   `json:"peak_partition"`    // the partition that used PeakMem
	CPUMs         int64 `json:"cpu_ms"`            // total CPU time
	DurationMs    int64 `json:"duration_ms"`       // total wall time

	Memory        Size `json:"memory,omitempty"`         // current limit of each task; 0 if there is none
	MemoryChanged bool `json:"memory_changed,omitempty"` // by retry.max_memory or a retry
	MaxMemory     Size `json:"max_memory,omitempty"`     // the job's retry.max_memory
	Cores         int  `json:"cores,omitempty"`          // of each task, if the job requests cores
}
