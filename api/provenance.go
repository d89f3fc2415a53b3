package api

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// ProvenanceLine is a line of the reply. The first line has the file or directory that was requested, the others have
// its parts: those of a file in byte order, those of a directory by partition.
type ProvenanceLine struct {
	File *ProvenanceFile `json:"file,omitempty"`
	Part *ProvenancePart `json:"part,omitempty"`
}

// ProvenanceFile is a file or directory of a result, with its origin.
type ProvenanceFile struct {
	Run        sheaf.RunID  `json:"run"`              // whose result has it
	Job        string       `json:"job"`              // name of the run's job
	Output     string       `json:"output"`           // empty for the tasks' stdout and stderr, which have no size here
	Merge      string       `json:"merge"`            // how the output was merged
	Path       string       `json:"path"`             // relative to the output
	Files      int          `json:"files,omitempty"`  // of a directory: number of files below it
	Size       int64        `json:"size"`             // in bytes
	SHA256     string       `json:"sha256,omitempty"` // of a file with one part; otherwise each part has its own
	Link       string       `json:"link,omitempty"`   // the target, if it is a symbolic link
	Parts      int          `json:"parts"`            // total number; the reply may have fewer
	Partitions sheaf.Ranges `json:"partitions"`       // the partitions that wrote them
	More       bool         `json:"more,omitempty"`   // there are more ranges than the reply has
	// The task that ran. It is the same for all parts.
	Task   string           `json:"task"`                   // name of the task that ran; the same for all parts
	Driver string           `json:"driver"`                 // of the task
	Config map[string]any   `json:"config,omitempty"`       // the driver's arguments
	Image  string           `json:"image_digest,omitempty"` // of the image or module
	Setup  string           `json:"setup_digest,omitempty"` // of the setup's command and files
	Reads  []ProvenanceRead `json:"reads,omitempty"`        // the inputs that are results of other runs
}

// ProvenanceRead is the result of another run that a run has read.
type ProvenanceRead struct {
	Input  string      `json:"input"`  // name of the input
	Run    sheaf.RunID `json:"run"`    // whose result it is
	Output string      `json:"output"` // of that run
}

// ProvenancePart is one partition's contribution to a file, or to the files below a directory.
type ProvenancePart struct {
	Partition int           `json:"partition"`             // its number, from 0
	Attempt   uint32        `json:"attempt"`               // whose output was committed
	Node      sheaf.NodeID  `json:"node"`                  // where its output was stored at the merge
	NodeName  string        `json:"node_name,omitempty"`   // name of that node
	MadeBy    *sheaf.MadeBy `json:"made_by,omitempty"`     // of a reused output; the attempt is that run's
	Started   *time.Time    `json:"started,omitempty"`     // when the attempt began
	Ended     *time.Time    `json:"ended,omitempty"`       // when it ended
	Offset    int64         `json:"offset,omitempty"`      // of a file: where the part begins
	Files     int           `json:"files,omitempty"`       // of a directory: number of files with data from this partition
	Path      string        `json:"path,omitempty"`        // in the partition's own output, if it differs
	Size      int64         `json:"size"`                  // in bytes
	SHA256    string        `json:"sha256,omitempty"`      // of the partition's file, in hex
	Key       string        `json:"key,omitempty"`         // of its group
	Atoms     []Atom        `json:"atoms,omitempty"`       // what the partition read
	AtomsAll  int           `json:"atoms_total,omitempty"` // number of atoms that it read; the reply may name fewer
}

// Atom is a file or directory that a partition read.
type Atom struct {
	Path     string `json:"path"`               // as the task sees it
	Input    string `json:"input,omitempty"`    // name of its input
	Size     int64  `json:"size"`               // in bytes
	Dir      bool   `json:"dir,omitempty"`      // it is a directory
	Identity string `json:"identity,omitempty"` // of the content, according to its source
}

// ProvenanceOptions limit the reply; 0 uses the agent's default.
type ProvenanceOptions struct {
	Parts int // maximum number of parts
	Atoms int // maximum number of atoms per part
}

// Provenance returns the origin of a file of a run's result. The path begins with the name of the output. For a
// directory, it returns the partitions that wrote below it. It calls part for each of them.
func (c *Client) Provenance(ctx context.Context, run, path string, o ProvenanceOptions,
	part func(ProvenancePart) error) (ProvenanceFile, error) {
	q := url.Values{"path": {path}}
	if o.Parts > 0 {
		q.Set("parts", strconv.Itoa(o.Parts))
	}
	if o.Atoms > 0 {
		q.Set("atoms", strconv.Itoa(o.Atoms))
	}
	var file *ProvenanceFile
	err := stream(ctx, c, runPath(run, "provenance"), q, func(line ProvenanceLine) error {
		if line.File != nil {
			file = line.File
		}
		if line.Part != nil {
			return part(*line.Part)
		}
		return nil
	})
	if err == nil && file == nil {
		err = sheaf.Unavailable.New("the reply is empty")
	}
	if err != nil {
		return ProvenanceFile{}, err
	}
	return *file, nil
}

// PartitionInputs lists the first atoms of a partition's shard.
type PartitionInputs struct {
	Atoms []Atom `json:"atoms"` // in the order of the shard
	Total int    `json:"total"` // number of all its atoms
	Bytes int64  `json:"bytes"` // size of all its atoms
}

// PartitionInputs returns the files and directories that a partition reads.
func (c *Client) PartitionInputs(ctx context.Context, run string, n int, r Read) (PartitionInputs, error) {
	inputs, _, err := query[PartitionInputs](ctx, c, partitionPath(run, n)+"/inputs", r)
	return inputs, err
}
