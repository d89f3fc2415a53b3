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
	Run        sheaf.RunID  `json:"run"`
	Job        string       `json:"job"`
	Output     string       `json:"output"`          // empty for the tasks' stdout and stderr, which have no size here
	Merge      string       `json:"merge"`           // how the output was merged
	Path       string       `json:"path"`            // relative to the output
	Files      int          `json:"files,omitempty"` // of a directory: number of files below it
	Size       int64        `json:"size"`
	SHA256     string       `json:"sha256,omitempty"` // of a file with one part; otherwise each part has its own
	Link       string       `json:"link,omitempty"`
	Parts      int          `json:"parts"`          // total number; the reply may have fewer
	Partitions sheaf.Ranges `json:"partitions"`     // the partitions that wrote them
	More       bool         `json:"more,omitempty"` // there are more ranges than the reply has
	// The task that ran. It is the same for all parts.
	Task   string         `json:"task"`
	Driver string         `json:"driver"`
	Config map[string]any `json:"config,omitempty"`
	Image  string         `json:"image_digest,omitempty"` // of the image or module
	Setup  string         `json:"setup_digest,omitempty"` // of the setup's command and files
}

// ProvenancePart is one partition's contribution to a file, or to the files below a directory.
type ProvenancePart struct {
	Partition int           `json:"partition"`
	Attempt   uint32        `json:"attempt"`
	Node      sheaf.NodeID  `json:"node"` // where its output was stored at the merge
	NodeName  string        `json:"node_name,omitempty"`
	MadeBy    *sheaf.MadeBy `json:"made_by,omitempty"` // of a reused output; the attempt is that run's
	Started   *time.Time    `json:"started,omitempty"`
	Ended     *time.Time    `json:"ended,omitempty"`
	Offset    int64         `json:"offset,omitempty"` // of a file: where the part begins
	Files     int           `json:"files,omitempty"`  // of a directory: number of files with data from this partition
	Path      string        `json:"path,omitempty"`   // in the partition's own output, if it differs
	Size      int64         `json:"size"`
	SHA256    string        `json:"sha256,omitempty"`
	Key       string        `json:"key,omitempty"` // of its group
	Atoms     []Atom        `json:"atoms,omitempty"`
	AtomsAll  int           `json:"atoms_total,omitempty"` // number of atoms that it read; the reply may name fewer
}

// Atom is a file or directory that a partition read.
type Atom struct {
	Path     string `json:"path"`
	Input    string `json:"input,omitempty"`
	Size     int64  `json:"size"`
	Dir      bool   `json:"dir,omitempty"`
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
	Atoms []Atom `json:"atoms"`
	Total int    `json:"total"` // of all its atoms, like Bytes
	Bytes int64  `json:"bytes"`
}

// PartitionInputs returns the files and directories that a partition reads.
func (c *Client) PartitionInputs(ctx context.Context, run string, n int, r Read) (PartitionInputs, error) {
	inputs, _, err := query[PartitionInputs](ctx, c, partitionPath(run, n)+"/inputs", r)
	return inputs, err
}
