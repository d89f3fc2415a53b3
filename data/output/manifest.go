package output

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"

	"encoding/binary"

	"github.com/sheaf-run/agent/sheaf"
)

// MaxPath is the longest path below an output, in bytes: the kernel's limit for one call.
const MaxPath = 4095

// Manifest lists an attempt's output files in the order of [Compare].
type Manifest struct {
	Files []sheaf.File
	Bytes int64 // total size
	// EmptyDirs are the first few directories that Collect has omitted, without Size and Mode. They are not encoded.
	EmptyDirs []sheaf.File
}

// Compare orders files bytewise by output, then path.
func Compare(a, b sheaf.File) int {
	return cmp.Or(strings.Compare(a.Output, b.Output), strings.Compare(a.Path, b.Path))
}

// Encode returns the manifest as JSON lines, one per file, in the format of [sheaf.File.AppendJSON]. Without files it
// is empty.
func (m Manifest) Encode() []byte {
	var b []byte
	for _, f := range m.Files {
		b = append(f.AppendJSON(b), '\n')
	}
	return b
}

// Digest returns the sha256 of an encoded manifest. It is not zero for an empty one.
func Digest(encoded []byte) [sha256.Size]byte { return sha256.Sum256(encoded) }

// Decode parses the result of Encode. Manifests come from other machines, so Decode rejects files that are out of
// order or repeated, and paths that [CheckPath] rejects.
func Decode(encoded []byte) (Manifest, error) {
	var m Manifest
	for line := 1; len(encoded) > 0; line++ {
		raw, rest, ok := bytes.Cut(encoded, []byte{'\n'})
		if !ok {
			return Manifest{}, fmt.Errorf("output manifest: line %d is truncated", line)
		}
		encoded = rest
		var f sheaf.File
		if err := f.UnmarshalJSON(raw); err != nil {
			return Manifest{}, fmt.Errorf("output manifest: line %d: %w", line, err)
		}
		if err := CheckPath(f.Path); err != nil {
			return Manifest{}, fmt.Errorf("output manifest: line %d: %w", line, err)
		}
		if n := len(m.Files); n > 0 && Compare(m.Files[n-1], f) >= 0 {
			return Manifest{}, fmt.Errorf("output manifest: line %d: %q is out of order", line, f.Path)
		}
		if f.Size < 0 {
			return Manifest{}, fmt.Errorf("output manifest: line %d: %q has size %d", line, f.Path, f.Size)
		}
		m.Files = append(m.Files, f)
		m.Bytes += f.Size
	}
	return m, nil
}

// CheckPath checks the path of a file below an output. It must be relative and clean, without ".." and NUL, and at
// most [MaxPath] bytes long.
func CheckPath(p string) error {
	invalid := func(reason string) error {
		return sheaf.Invalid.Errorf("output path %q %s", Clip(p), reason).WithField("path")
	}
	switch {
	case p == "" || p == ".":
		return invalid("is empty")
	case len(p) > MaxPath:
		return invalid(fmt.Sprintf("is %d bytes long, more than %d", len(p), MaxPath))
	case p[0] == '/':
		return invalid("is absolute")
	case strings.IndexByte(p, 0) >= 0:
		return invalid("contains a NUL byte")
	case path.Clean(p) != p, p == "..", strings.HasPrefix(p, "../"):
		return invalid("is not clean")
	}
	return nil
}

// Clip shortens a name for a message.
func Clip(name string) string {
	const maxLen = 200 // bytes: enough to recognize the longest name of a file system
	return sheaf.Shorten(name, maxLen)
}

// Content returns a digest of what a reader of the files can tell apart, except for their times. It is never 0. It is only compared with
// that of the same partition, so 64 bits are enough.
func (m Manifest) Content() uint64 {
	var b []byte
	for _, f := range m.Files {
		b = fmt.Appendf(b, "%s\x00%s\x00%s\x00%s\x00%t\x00", f.Output, f.Path, f.SHA256, f.Link, f.Mode&0o111 != 0)
	}
	sum := sha256.Sum256(b)
	return max(1, binary.BigEndian.Uint64(sum[:]))
}

// MergeOne returns the lines that a merge of one attempt alone would have for an output. It checks the attempt's manifest by its digest.
func MergeOne(encoded, digest []byte, output string, attempt sheaf.Part) ([]byte, error) {
	m, err := DecodeCommitted(encoded, digest, attempt)
	return m.Lines(output, "", attempt), err
}

// DecodeCommitted is [Decode] for the manifest of an attempt, which must have a digest.
func DecodeCommitted(encoded, digest []byte, attempt sheaf.Part) (Manifest, error) {
	if found := Digest(encoded); !bytes.Equal(digest, found[:]) {
		return Manifest{}, sheaf.Unavailable.Errorf("node %s has another output of partition %d than the committed one", attempt.Node,
			attempt.Partition)
	}
	return Decode(encoded)
}

// Lines is [MergeOne] for a decoded manifest. It leaves out the paths that do not begin with prefix, unless a link may lead to them.
func (m Manifest) Lines(output, prefix string, attempt sheaf.Part) (lines []byte) {
	first, _ := slices.BinarySearchFunc(m.Files, sheaf.File{Output: output, Path: prefix}, Compare)
	for _, f := range m.Files[first:] {
		if f.Output != output || !strings.HasPrefix(f.Path, prefix) {
			break
		}
		if f.Link != "" && prefix != "" {
			return m.Lines(output, "", attempt)
		}
		attempt.Size, attempt.SHA256 = f.Size, f.SHA256
		f.Object, f.Header, f.Parts = nil, "", []sheaf.Part{attempt}
		lines = append(f.AppendJSON(lines), '\n')
	}
	return lines
}
