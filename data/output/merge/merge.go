// Package merge combines the output manifests of a run's partitions into one. It copies no content: a merged file
// refers to its parts by partition, attempt and node.
//
// # Rules
//
// Paths are compared byte for byte within an output.
//
// union: it is a conflict if two partitions write the same path, or if one has a file where the other has a
// directory. With on_conflict "rename" the lowest partition keeps the name, and the others get the suffix
// ".p<index>"; if a file meets a directory, the file is renamed. If a renamed path still collides, it is a conflict.
// With "last" later partitions replace the files of earlier ones at the same path, above it or below it. With both,
// links keep the targets that they have in their partition (see links.go).
//
// concat: files with the same path are joined in partition order. A file that meets a directory is a conflict, as is
// a link that meets anything but the same link, whatever the value of on_conflict. With a header, the joined file has
// the header once (see header.go).
//
// none: the files of each partition go to a directory "<index>/", so there are no conflicts.
//
// A file with one part has that part's digest. For a file with several parts the digest is unknown until they are
// joined: SHA256 is empty, and each part has its own. Links have no parts.
package merge

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"iter"
	"slices"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// Partition is the committed output of a partition.
type Partition struct {
	Index   int
	Attempt uint32
	Node    sheaf.NodeID
	Files   []sheaf.File // in the order of output.Compare
	Tops    []Top        // of Files, or nil; see [Top] for the files that need one
}

// Options are the settings of a merge.
type Options struct {
	// HasRows says that the partitions are the rows of a table, for the hint about a conflict.
	HasRows bool
	Dir     string // for temporary files; "" is the system's default
	Memory  int64  // bytes in memory before spilling; 0 is DefaultMemory
}

// DefaultMemory is how much a merge holds in memory before it spills to disk: about 200,000 files.
const DefaultMemory = 64 << 20

// Summary describes a merged manifest.
type Summary struct {
	Files  int64
	Bytes  int64
	SHA256 [32]byte // digest of the manifest
}

// Merge reads the partitions in ascending order and writes the merged manifest to w: JSON lines of sheaf.File, sorted
// by output, then path. A conflict is an error of class Conflict that names the path and both partitions. After an
// error the written data is invalid.
func Merge(ctx context.Context, outputs []sheaf.Output, partitions iter.Seq2[Partition, error], w io.Writer,
	opts Options) (Summary, error) {
	opts.Memory = cmp.Or(opts.Memory, DefaultMemory)
	rules := make([]rule, len(outputs))
	byName := make(map[string]int, len(outputs))
	for i, o := range outputs {
		r, err := newRule(o, opts.HasRows)
		if err != nil {
			return Summary{}, err
		}
		rules[i], byName[o.Name] = r, i
	}
	m := merger{ctx: ctx, rules: rules, opts: opts, nodeIDs: map[sheaf.NodeID]uint32{}}
	m.final = m.sorter(bytewise)
	defer m.final.close()
	m.links = m.sorter(byPartition)
	defer m.links.close()
	first := m.sorter(byTree)
	defer func() { first.close() }()

	if err := m.collect(byName, partitions, first); err != nil {
		return Summary{}, err
	}
	// Renamed paths may collide again, so they take a second pass, in which a collision is an error.
	second := m.sorter(byTree)
	defer func() { second.close() }()
	if err := m.resolve(first, func(it *item) error {
		if m.rules[it.output].conflict == sheaf.ConflictRename && m.rules[it.output].merge == sheaf.MergeUnion {
			return second.add(it)
		}
		return m.accept(it)
	}); err != nil {
		return Summary{}, err
	}
	for i := range m.rules {
		m.rules[i].conflict = sheaf.ConflictError
	}
	if err := m.resolve(second, m.accept); err != nil {
		return Summary{}, err
	}
	if err := m.relink(); err != nil {
		return Summary{}, err
	}
	return m.emit(m.final, w)
}

type merger struct {
	ctx     context.Context
	rules   []rule
	opts    Options
	nodes   []sheaf.NodeID
	nodeIDs map[sheaf.NodeID]uint32

	final *sorter // items of the result
	links *sorter // links with pending targets, and all possible targets
}

// sorter returns a sorter with a quarter of the memory: a merge uses up to four at a time.
func (m *merger) sorter(less order) *sorter {
	return &sorter{dir: m.opts.Dir, limit: m.opts.Memory / 4, compare: less}
}

// node returns a node's index in m.nodes. Items store the index to save memory, since there are few nodes.
func (m *merger) node(id sheaf.NodeID) uint32 {
	n, ok := m.nodeIDs[id]
	if !ok {
		n = uint32(len(m.nodes))
		m.nodes = append(m.nodes, id)
		m.nodeIDs[id] = n
	}
	return n
}

func (m *merger) collect(byName map[string]int, partitions iter.Seq2[Partition, error], dst *sorter) error {
	last := -1
	for p, err := range partitions {
		if err == nil {
			err = m.ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("read output manifests: %w", err)
		}
		if p.Index <= last {
			panic(fmt.Sprintf("merge: partition %d after %d", p.Index, last))
		}
		last = p.Index
		if err := m.addPartition(byName, &p, dst); err != nil {
			return err
		}
	}
	return nil
}

// addPartition adds the files of a partition, one output after the other.
func (m *merger) addPartition(byName map[string]int, p *Partition, dst *sorter) error {
	node := m.node(p.Node)
	for files := p.Files; len(files) > 0; {
		n := slices.IndexFunc(files, func(f sheaf.File) bool { return f.Output != files[0].Output })
		if n < 0 {
			n = len(files)
		}
		o, ok := byName[files[0].Output]
		if !ok {
			return sheaf.Invalid.Errorf("the output manifest of partition %d names an output %q, which the job does not have",
				p.Index, files[0].Output)
		}
		var links *linkTargets
		if m.rules[o].merge == sheaf.MergeUnion && m.rules[o].conflict != sheaf.ConflictError {
			links = findLinkTargets(files[:n])
		}
		for i, f := range files[:n] {
			if err := output.CheckPath(f.Path); err != nil {
				return fmt.Errorf("output manifest of partition %d: %w", p.Index, err)
			}
			f.Object = nil // the holder of a part finds it
			it := item{output: uint32(o), partition: uint32(p.Index), attempt: p.Attempt, node: node, file: f}
			if p.Tops != nil {
				it.top = p.Tops[len(p.Files)-len(files)+i]
			}
			if m.rules[o].merge == sheaf.MergeNone {
				it.origin, it.file.Path = f.Path, fmt.Sprintf("%d/%s", p.Index, f.Path)
			}
			if m.rules[o].header > 0 {
				output.TrimHeader(&it.file, m.rules[o].header)
			} else if m.rules[o].isTable(&f) {
				output.TrimHeader(&it.file, 1)
			} else if m.rules[o].merge != sheaf.MergeConcat || !isParquet(f.Header) {
				it.file.Header, it.file.NoNewline = "", false
			}
			links.annotate(&it)
			if err := dst.add(&it); err != nil {
				return err
			}
		}
		files = files[n:]
	}
	return nil
}

// emit writes the items, which are in their final order, and joins those with the same path.
func (m *merger) emit(from *sorter, w io.Writer) (Summary, error) {
	out := writer{buf: bufio.NewWriterSize(nil, 256<<10), hash: sha256.New(), parts: spool{dir: m.opts.Dir}}
	defer out.parts.close()
	out.buf.Reset(io.MultiWriter(w, out.hash))
	var cur sheaf.File
	var outputIndex uint32
	started := false
	err := from.each(func(it *item) error {
		if started && outputIndex == it.output && cur.Path == it.file.Path {
			return m.addPart(&cur, it, &out)
		}
		if started {
			if err := out.writeFile(&cur); err != nil {
				return err
			}
			if out.sum.Files%1024 == 0 && m.ctx.Err() != nil {
				return m.ctx.Err()
			}
		}
		started, outputIndex = true, it.output
		cur = sheaf.File{Output: m.rules[it.output].name, Path: it.file.Path, Mode: it.file.Mode, Modified: it.file.Modified,
			Link: it.file.Link}
		return m.addPart(&cur, it, &out)
	})
	if err == nil && started {
		err = out.writeFile(&cur)
	}
	if err == nil {
		err = out.buf.Flush()
	}
	if err != nil {
		return Summary{}, fmt.Errorf("write merged manifest: %w", err)
	}
	out.hash.Sum(out.sum.SHA256[:0])
	return out.sum, nil
}

// addPart adds a partition's part of a merged file.
func (m *merger) addPart(f *sheaf.File, it *item, to *writer) error {
	if it.file.Link != "" {
		return nil
	}
	if it.file.Modified.After(f.Modified) {
		f.Modified = it.file.Modified
	}
	part := sheaf.Part{
		Partition: int(it.partition), Attempt: it.attempt, Node: m.nodes[it.node],
		Path: it.origin, Size: it.file.Size, SHA256: it.file.SHA256,
	}
	if m.rules[it.output].header > 0 {
		return to.addWithHeader(f, &it.file, part, true)
	}
	if r := m.rules[it.output]; r.checksTables && output.HasRows(it.file.Path) {
		f.Header, f.NoNewline = "", false
		return to.addWithHeader(f, &it.file, part, false)
	}
	return to.add(f, part)
}

type writer struct {
	buf   *bufio.Writer
	hash  hash.Hash
	line  []byte
	parts spool // of the next file
	sum   Summary

	concat concatState // the next file, if it has a header
}

// add adds a part to the next file.
func (w *writer) add(f *sheaf.File, p sheaf.Part) error {
	f.Size += p.Size
	f.SHA256 = p.SHA256
	if w.parts.n > 0 {
		f.SHA256 = ""
	}
	return w.parts.add(p)
}

// writeFile writes a file whose parts are in the spool, in the format of [sheaf.File.AppendJSON].
func (w *writer) writeFile(f *sheaf.File) error {
	if err := w.finishConcat(f); err != nil {
		return err
	}
	w.line = f.AppendJSON(w.line[:0])
	w.sum.Files++
	w.sum.Bytes += f.Size
	if w.parts.n == 0 {
		_, err := w.buf.Write(append(w.line, '\n'))
		return err
	}
	if _, err := w.buf.Write(append(w.line[:len(w.line)-1], `,"parts":[`...)); err != nil {
		return err
	}
	if err := w.parts.drain(w.buf); err != nil {
		return err
	}
	_, err := w.buf.WriteString("]}\n")
	return err
}
