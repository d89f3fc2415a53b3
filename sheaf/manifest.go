package sheaf

import "time"

// Atom is a file or directory that is never split between partitions.
type Atom struct {
	Path     string // bytes, absolute in the tree, "/"-separated
	Input    string // the input's name
	Size     int64  // bytes; for a directory, the total below it
	Dir      bool
	Identity string // of the content, if known: "sha256:…", "etag:…", or "stat:<size>:<mtime ns>"
}

// Datum is one line of the shard file: one atom, or with several inputs a tuple of atoms.
type Datum struct {
	Key   string // of its group; "" without groups
	Atoms []Atom
}

// Shard is the ordered list of data that one partition reads.
type Shard struct {
	Index int
	Key   string // of its group
	Data  []Datum
}

// Atoms returns each atom of the shard once, in the order of first use. Several data may contain the same atom.
func (s Shard) Atoms() []*Atom {
	atoms := make([]*Atom, 0, len(s.Data))
	var seen map[string]struct{} // set once the atoms are not ascending and may repeat
	for i := range s.Data {
		for j := range s.Data[i].Atoms {
			a := &s.Data[i].Atoms[j]
			if n := len(atoms); seen == nil && n > 0 && a.Path <= atoms[n-1].Path {
				seen = make(map[string]struct{}, n)
				for _, b := range atoms {
					seen[b.Path] = struct{}{}
				}
			}
			if seen != nil {
				if _, dup := seen[a.Path]; dup {
					continue
				}
				seen[a.Path] = struct{}{}
			}
			atoms = append(atoms, a)
		}
	}
	return atoms
}

// Bytes returns the total size of the shard's atoms. Each atom counts once.
func (s Shard) Bytes() int64 {
	var n int64
	for _, a := range s.Atoms() {
		n += a.Size
	}
	return n
}

// File is an entry of an output manifest.
type File struct {
	Output   string    `json:"output"`            // name of the output; "" for the run's stdout and stderr
	Path     string    `json:"path"`              // relative to the output; bytes
	Size     int64     `json:"size"`              // in bytes
	SHA256   string    `json:"sha256"`            // hex
	Mode     uint32    `json:"mode"`              // permission bits
	Modified time.Time `json:"modified,omitzero"` // in UTC; zero for links, and in manifests of earlier versions
	Link     string    `json:"link,omitempty"`    // the target, if it is a symbolic link
	// Header has the first lines of a file in an output with a header, and NoNewline says that its last line does not
	// end. In merged manifests, Header has the lines that parts with an Offset leave out.
	Header    string `json:"header,omitempty"`     // bytes
	NoNewline bool   `json:"no_newline,omitempty"` // its last line does not end
	Parts     []Part `json:"parts,omitempty"`      // the files with its bytes, in order; in merged manifests only
	// Object is set if its node has sent the bytes to the run's bucket; never in merged manifests.
	Object *FileObject `json:"object,omitempty"`
}

// FileObject describes the object that has the bytes of a file. It has no name: that follows from the run and the file, so that a node
// cannot make others read any other object.
type FileObject struct {
	// Upload is the ID of a multipart upload that `agent run` completes. Until then nobody can read the object.
	Upload string `json:"upload,omitempty"`
	// ETags are those of the upload's parts, or without an upload that of the object.
	ETags []string `json:"etags,omitempty"`
	// Marker is the ID of the empty upload that records this one for the clean-up, if that has nothing else to find.
	Marker string `json:"marker,omitempty"`
	// Nested means that the file is published below the number of its partition.
	Nested bool `json:"nested,omitempty"`
}

// StoredBytes returns the size of the files that are not in a bucket.
func StoredBytes(files []File) (sum int64) {
	for _, f := range files {
		if f.Object == nil {
			sum += f.Size
		}
	}
	return sum
}

// Part is a piece of a merged file: one file of one partition, whole or without its header. [Part.Open] reads it, and
// [File.Hash] verifies it.
type Part struct {
	Partition int    `json:"partition"`         // that wrote it
	Attempt   uint32 `json:"attempt"`           // whose output was committed
	Node      NodeID `json:"node,omitempty"`    // that stored it at the merge
	Path      string `json:"path,omitempty"`    // in the partition's output, if it differs from the file's path
	Size      int64  `json:"size"`              // in the merged file
	SHA256    string `json:"sha256"`            // of the partition's whole file; of no bytes if Size is 0
	Offset    int64  `json:"offset,omitempty"`  // bytes of the partition's file that are left out: its header
	Newline   bool   `json:"newline,omitempty"` // the merged file has a newline behind the partition's file, which Size includes
}
