package output

import (
	"bytes"

	"github.com/sheaf-run/agent/sheaf"
)

// Bucket is where the nodes of a run send its outputs. It comes from the run's job, never from a node.
type Bucket struct {
	URL       string `json:"url"`
	Namespace string `json:"namespace"`
	// Dir is set for `agent run`: the directory of the outputs that stands for the URL, with a slash at the end.
	Dir string `json:"dir,omitempty"`
}

// Object is a file of an attempt whose bytes are in the bucket of its run.
type Object struct {
	Bucket     Bucket
	Run        sheaf.RunID
	Generation uint32
	Partition  int
	Attempt    uint32
	File       *sheaf.File
}

// Execution returns the ID of its attempt.
func (o Object) Execution() sheaf.ExecutionID {
	return sheaf.NewExecutionID(o.Run, o.Partition, o.Attempt)
}

// HasObjects reports whether the bytes of a file in an encoded manifest are in a bucket.
func HasObjects(manifest []byte) bool { return bytes.Contains(manifest, []byte(`,"object":{`)) }
