package publish

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// treeOutput is the only output of the manifest that a list is converted to.
	treeOutput = "result"
	// maxListLine is far above a line with the longest path, link and object name, all escaped.
	maxListLine = 256 << 10
	// maxListedOutputs is far above the outputs that a job can have.
	maxListedOutputs = 10_000
)

// section is the converted lines of one output, in a spool.
type section struct{ start, end int64 }

// convertList writes the files of a result as a merged manifest in which the output is the first name of each path. dir is that of the
// result's manifest. The outputs change their order then, because "a-b/" comes before "a/".
func (r *Reader) convertList(ctx context.Context, dir string, m *Manifest, to io.Writer) error {
	name := path.Join(dir, m.List)
	list, err := r.Files.Open(ctx, name, "")
	if err != nil {
		return err
	}
	defer list.Close()
	spool, err := tempfile.Create(r.TempDir)
	if err != nil {
		return fmt.Errorf("spool the list of files: %w", err)
	}
	defer spool.Close()
	sum := sha256.New()
	sections, problem, err := spoolList(io.TeeReader(list, sum), dir, m.Outputs, spool)
	switch {
	case err != nil:
		return fmt.Errorf("read %s in %s: %w", name, r.Input.Source, err)
	case problem != "":
		return r.malformed(name, problem)
	case hex.EncodeToString(sum.Sum(nil)) != m.ListSHA256:
		return r.malformed(name, "differs from the list that was published")
	}
	for _, folder := range slices.Sorted(maps.Keys(sections)) {
		s := sections[folder]
		if _, err := to.Write(append((&sheaf.File{Output: treeOutput, Path: folder}).AppendJSON(nil), '\n')); err != nil {
			return err
		}
		if _, err := io.Copy(to, io.NewSectionReader(spool, s.start, s.end-s.start)); err != nil {
			return err
		}
	}
	return nil
}

// spoolList converts the lines of a list. It returns the sections by folder, with a slash at the end, or what is wrong with the list.
func spoolList(list io.Reader, dir string, outputs []string, spool io.Writer) (sections map[string]section, problem string, err error) {
	sections = map[string]section{}
	out, lines := bufio.NewWriter(spool), bufio.NewScanner(list)
	lines.Buffer(nil, maxListLine)
	var offset int64
	var previous sheaf.File
	for n := 1; lines.Scan(); n++ {
		f, folder, ok := convertLine(lines.Bytes(), dir)
		s, isKnown := sections[folder]
		if !isKnown {
			s.start = offset
		}
		if !ok || isKnown && (s.end != offset || f.Path <= previous.Path) || len(sections) > maxListedOutputs {
			return nil, fmt.Sprintf("has no valid file in line %d, or one that is not below the result", n), lines.Err()
		}
		written, err := out.Write(append(f.AppendJSON(out.AvailableBuffer()), '\n'))
		if err != nil {
			return nil, "", err
		}
		offset += int64(written)
		sections[folder], previous = section{s.start, offset}, f
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return nil, "has a line that is too long", nil
	}
	for _, name := range outputs {
		if sheaf.CheckName("output", name) != nil {
			return nil, "belongs to a manifest with an invalid name of an output", nil
		}
		if _, hasFiles := sections[name+"/"]; !hasFiles {
			sections[name+"/"] = section{}
		}
	}
	return sections, "", errors.Join(lines.Err(), out.Flush())
}

// convertLine returns the file in a line of a list, and the folder of its output.
func convertLine(line []byte, dir string) (f sheaf.File, folder string, ok bool) {
	var listed File
	if json.Unmarshal(line, &listed) != nil || sheaf.CheckName("output", listed.Output) != nil {
		return f, "", false
	}
	if listed.B64 != "" {
		raw, err := base64.StdEncoding.DecodeString(listed.B64)
		if err != nil {
			return f, "", false
		}
		listed.Path = string(raw)
	}
	folder = listed.Output + "/"
	f = sheaf.File{Output: treeOutput, Path: folder + listed.Path, Mode: listed.Mode, Modified: listed.Modified, Link: listed.Link}
	if listed.Path == "" || source.CheckPath(f.Path) != nil {
		return f, "", false
	}
	if listed.Link != "" {
		return f, folder, true
	}
	f.Size, f.SHA256 = listed.Size, listed.SHA256
	f.Parts = []sheaf.Part{{Path: path.Join(dir, listed.Name), Size: listed.Size, SHA256: listed.SHA256}}
	return f, folder, isBelow(listed.Name) && isDigest(listed.SHA256) && listed.Size >= 0
}
