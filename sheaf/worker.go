package sheaf

import (
	"fmt"
	"slices"
)

// Worker makes a task a long-lived process that handles one partition after another.
type Worker struct {
	StartTimeout  Duration `json:"start_timeout,omitempty"`  // until it reports that it is ready
	MaxPartitions int      `json:"max_partitions,omitempty"` // after which it is replaced; 0 means no limit

	// These templates replace the default values of the request's fields with the same names.
	Items []string          `json:"items,omitempty"`
	Row   map[string]string `json:"row,omitempty"` // templates for the row of a request
	Out   string            `json:"out,omitempty"` // template for the output path of a request
}

// The variables with the paths of a worker's FIFOs.
const (
	WorkerInVariable  = "SHEAF_WORKER_IN"
	WorkerOutVariable = "SHEAF_WORKER_OUT"
)

// templates returns the strings that may have run-time references. w may be nil.
func (w *Worker) templates() []any {
	if w == nil {
		return nil
	}
	return []any{w.Items, w.Row, w.Out}
}

func (w *Worker) mapStrings(path string, fn stringMapper) *Worker {
	if w == nil {
		return nil
	}
	out := *w
	out.Items, out.Row, out.Out = slices.Clone(w.Items), mapValues(path+".row", taskString, w.Row, fn), fn(path+".out", taskString, w.Out)
	for i, s := range w.Items {
		out.Items[i] = fn(fmt.Sprintf("%s.items[%d]", path, i), taskString, s)
	}
	return &out
}
