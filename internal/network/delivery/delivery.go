// Package delivery says how the outputs of a run leave its nodes before it has ended: through its command, or directly to a bucket.
package delivery

import (
	"encoding/json"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Meta is the key in a job's meta that has its [Delivery] as JSON.
const Meta = "sheaf.delivery"

// Delivery says that a command fetches the outputs of a run as its partitions end, and reports each one. With a URL, nodes may
// leave the files of {out} as pending uploads there instead.
type Delivery struct {
	URL        string `json:"url,omitempty"`
	Dir        string `json:"dir,omitempty"`        // the directory of the outputs that stands for the URL, with a slash at the end
	Probe      string `json:"probe,omitempty"`      // an upload that exists only in the command's bucket
	Encryption string `json:"encryption,omitempty"` // what the command would request
}

// String returns the value of [Meta].
func (d Delivery) String() string {
	data, _ := json.Marshal(d) // it has only strings
	return string(data)
}

// ForJob returns the delivery of a job, if it has one. A job whose outputs are needed for more has none.
func ForJob(job *sheaf.Job) (d Delivery, ok bool) {
	value := job.Meta[Meta]
	if value == "" || job.Reduce != nil || job.Reuse || job.Publish != nil || json.Unmarshal([]byte(value), &d) != nil {
		return Delivery{}, false
	}
	return d, true
}

// Bucket returns where the nodes of a job send its outputs, or nil.
func Bucket(job *sheaf.Job) *wire.Bucket {
	if job.Publish != nil && job.Publish.Direct {
		return &wire.Bucket{Url: job.Publish.To, Namespace: job.Namespace}
	}
	if d, _ := ForJob(job); d.URL != "" && d.Dir != "" {
		return &wire.Bucket{Url: d.URL, Namespace: job.Namespace, Dir: d.Dir}
	}
	return nil
}
