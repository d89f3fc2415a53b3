package sheaf

import (
	"encoding/json"
	"fmt"
	"unicode/utf8"
)

// OutputConflict names two partitions whose outputs cannot be merged with the job's settings.
type OutputConflict struct {
	Output     string `json:"output"`              // name of the output
	Path       string `json:"path"`                // relative to the output; bytes
	Partitions [2]int `json:"partitions"`          // ascending
	Directory  bool   `json:"directory,omitempty"` // the path is a file in one partition and a directory in the other
	Message    string `json:"message,omitempty"`   // a description with a remedy
}

// maxShownPath limits how many bytes of a path a message shows. File systems limit names to about as much, so the path
// remains recognizable.
const maxShownPath = 200

// Text describes the conflict in the words of the merge's error.
func (c OutputConflict) Text() string {
	path := Shorten(c.Path, maxShownPath)
	problem := "was written by both"
	if c.Directory {
		problem = "is a file in one and a directory in the other of"
	}
	return fmt.Sprintf("output %q: %q %s partitions %d and %d", c.Output, path, problem, c.Partitions[0], c.Partitions[1])
}

// Hint suggests how to change the job. merge is the merge method of the output.
func (c OutputConflict) Hint(merge string) string {
	if merge == MergeConcat {
		return `write the same kind of file in every partition, or set merge to "none"`
	}
	return `write to names that hold ${partition.index}, or set on_conflict to "rename" or "last", or merge to "none"`
}

// HintFor is like Hint for an output of a job that may have rows. There "last" would drop the file of a sample.
func (c OutputConflict) HintFor(o Output, hasRows bool) string {
	switch {
	case o.Merge == MergeConcat || !hasRows:
		return c.Hint(o.Merge)
	case o.Intermediate:
		return `samples can share names only in an output that nothing but from reads: write to names that differ in each row, ` +
			`or set on_conflict to "rename"`
	}
	return `if these rows belong together, add group_by = "COLUMN" to the split; or write to names that differ in each row, ` +
		`or set on_conflict to "rename"`
}

// MarshalJSON writes a path that is not UTF-8 in base64 under "path_b64", as File does.
func (c OutputConflict) MarshalJSON() ([]byte, error) {
	type plain OutputConflict
	v := struct {
		plain
		Path    *string `json:"path,omitempty"`
		PathB64 []byte  `json:"path_b64,omitempty"`
	}{plain: plain(c)}
	if utf8.ValidString(c.Path) {
		v.Path = &c.Path
	} else {
		v.PathB64 = []byte(c.Path)
	}
	return json.Marshal(v)
}

// UnmarshalJSON reads what MarshalJSON writes.
func (c *OutputConflict) UnmarshalJSON(b []byte) error {
	type plain OutputConflict
	var v struct {
		plain
		PathB64 []byte `json:"path_b64"`
	}
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	*c = OutputConflict(v.plain)
	c.Path = decodeName(c.Path, v.PathB64)
	return nil
}

// MergeOf returns the merge method of the named output.
func (j *Job) MergeOf(output string) string {
	for _, o := range j.Outputs {
		if o.Name == output && o.Merge != "" {
			return o.Merge
		}
	}
	return MergeUnion
}
