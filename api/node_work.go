package api

import "github.com/sheaf-run/agent/sheaf"

// NodeWork is the work on a node.
type NodeWork struct {
	Runs   []NodeRun `json:"runs"`         // runs with executions on the node, of the namespaces that the caller may read
	CPU    int       `json:"cpu"`          // MHz that running partitions reserve, in all namespaces
	Memory int64     `json:"memory_bytes"` // likewise
	// Results names the jobs that have outputs only on this node, sorted; outside the default namespace as NAMESPACE/JOB.
	Results []string `json:"results,omitempty"`
}

// NodeRun is the part of a run that is on one node.
type NodeRun struct {
	Run      sheaf.RunStub `json:"run"`
	Assigned int           `json:"assigned"` // its executions on the node, running or queued
	Running  sheaf.Ranges  `json:"running"`  // its partitions that the node reports running
}
