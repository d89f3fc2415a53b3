package httpapi

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of a provenance response.
const (
	defaultParts      = 100
	maxParts          = 10_000 // kept in memory while the rest are counted
	defaultAtoms      = 100    // of each part
	maxAtoms          = 1_000_000
	maxProducerRanges = 1024 // ranges of partitions in the first line
	shardBatchSize    = 256  // partitions whose atoms are read together
)

// provenance lists the partitions that produced a file of the result, or all files below a directory, and what they read. It
// streams the manifest and keeps only the listed parts and one bit per partition.
func (a *API) provenance(w http.ResponseWriter, r *http.Request, in *struct {
	RunRead
	Path  string `query:"path" required:"true" maxLength:"4200" doc:"OUTPUT/PATH, stdout, stderr, or a path below partitions/"`
	Parts string `query:"parts" maxLength:"6" doc:"maximum number of parts; default: 100, at most 10000"`
	Atoms string `query:"atoms" maxLength:"7" doc:"maximum number of atoms per part; default: 100"`
}) error {
	limit, err := countParam("parts", in.Parts, defaultParts, maxParts)
	if err != nil {
		return err
	}
	atoms, err := countParam("atoms", in.Atoms, defaultAtoms, maxAtoms)
	if err != nil {
		return err
	}
	w, r = withQueryFilter(w, r) // the reply has the task's config
	snap, run, headers, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	o := &provenanceBuilder{snap: snap, run: run, maxParts: int(limit), producers: make([]uint64, run.Counts().Total/64+1)}
	if x, ok := parseLogPath(run.Job, in.Path); ok {
		if err := o.addLogFile(x); err != nil {
			return err
		}
		headers.write(w)
		out := newNDJSONWriter(w)
		o.finish()
		if err := out.write(api.ProvenanceLine{File: &o.file}); err != nil {
			return err
		}
		return out.finish(a.writeParts(r.Context(), o, int(atoms), out))
	}
	name, path, _ := strings.Cut(in.Path, "/")
	if err := o.begin(name, strings.TrimSuffix(path, "/")); err != nil {
		return err
	}
	paths := &wire.ResultPaths{Output: o.file.Output, From: []byte(o.file.Path)}
	if o.file.Path != "" {
		paths.Before = prefixEnd(o.file.Path + "/")
	}
	stream, node, err := a.openMergedManifest(r.Context(), snap, run, paths)
	if err != nil {
		return err
	}
	manifest := readPieces(node, stream.Recv)
	if err := outputs.FindFiles(manifest, o.file.Output, o.file.Path, outputs.FileVisitor{File: o.addFile, Part: o.addPart}); err != nil {
		return withLossHint(run, err)
	}
	if o.files == 0 {
		return sheaf.NotFound.Errorf("the result of run %s has no file %q", run.ID, in.Path).WithField("path").
			WithHintf("`agent job results %s` lists them", run.ID)
	}
	headers.write(w)
	out := newNDJSONWriter(w)
	o.finish()
	if err := out.write(api.ProvenanceLine{File: &o.file}); err != nil {
		return err
	}
	return out.finish(a.writeParts(r.Context(), o, int(atoms), out))
}

func countParam(name, s string, def, limit int64) (int64, error) {
	n, err := intParam(name, s)
	switch {
	case err != nil:
		return 0, err
	case s == "":
		return def, nil
	case n > limit:
		return 0, sheaf.Invalid.Errorf("%s is %d", name, n).WithField(name).WithLimit(fmt.Sprint(limit))
	}
	return n, nil
}

// provenanceBuilder collects the provenance of a file or of all files below a directory.
type provenanceBuilder struct {
	snap     *state.Snapshot
	run      *state.Run
	maxParts int
	file     api.ProvenanceFile

	files     int
	dir       bool
	offset    int64    // offset of the next part
	producers []uint64 // one bit per partition
	parts     []api.ProvenancePart
	// For a directory, parts are summed by partition, and only for the lowest partitions: those above last are not
	// listed.
	sums map[int]*api.ProvenancePart
	seen map[int]int // the last file that a partition was counted for
	last int
}

// begin checks the output's name and prepares the first line.
func (o *provenanceBuilder) begin(name, path string) error {
	results := o.run.Job.Results()
	i := slices.IndexFunc(results, func(x sheaf.Output) bool { return x.Name == name })
	if i < 0 {
		var names []string
		for _, x := range results {
			names = append(names, x.Name)
		}
		return sheaf.NotFound.Errorf("run %s has no output %q", o.run.ID, name).WithField("path").WithLimit(strings.Join(names, ", ")).
			WithHint("a path begins with the name of its output")
	}
	t, image := o.run.Job.Task, o.run.Image
	if i >= len(o.run.Job.Outputs) {
		t, image = o.run.Job.Reduce.Task, o.run.Reduce.Image
	}
	o.file = api.ProvenanceFile{
		Run: o.run.ID, Job: o.run.Job.Name, Output: name, Merge: results[i].Merge, Path: path,
		Task: t.Name, Driver: t.Driver, Config: t.Config, Image: image, Setup: t.SetupDigest(),
	}
	o.sums, o.seen, o.last = map[int]*api.ProvenancePart{}, map[int]int{}, sheaf.MaxPartitions
	return nil
}

// addFile adds a file: the requested one, or one below the requested directory.
func (o *provenanceBuilder) addFile(f sheaf.File) error {
	o.files++
	o.offset = 0
	o.dir = f.Path != o.file.Path
	o.file.Size += f.Size
	if !o.dir {
		o.file.SHA256, o.file.Link = f.SHA256, f.Link
	}
	return nil
}

func (o *provenanceBuilder) addPart(p sheaf.Part) error {
	if p.Partition < 0 || p.Partition/64 >= len(o.producers) {
		return sheaf.Internal.Errorf("the manifest of run %s names a partition %d", o.run.ID, p.Partition)
	}
	o.producers[p.Partition/64] |= 1 << (p.Partition % 64)
	offset := o.offset
	o.offset += p.Size
	if !o.dir {
		o.file.Parts++
		if len(o.parts) < o.maxParts {
			o.parts = append(o.parts,
				api.ProvenancePart{Partition: p.Partition, Attempt: p.Attempt, Node: p.Node, Offset: offset, Path: p.Path,
					Size: p.Size, SHA256: p.SHA256})
		}
		return nil
	}
	if p.Partition > o.last {
		return nil
	}
	sum := o.sums[p.Partition]
	if sum == nil {
		sum = &api.ProvenancePart{Partition: p.Partition, Attempt: p.Attempt, Node: p.Node}
		o.sums[p.Partition] = sum
	}
	sum.Size += p.Size
	if o.seen[p.Partition] != o.files {
		o.seen[p.Partition] = o.files
		sum.Files++
	}
	if len(o.sums) >= 2*o.maxParts+2 {
		o.prune()
	}
	return nil
}

// prune drops all but the lowest partitions.
func (o *provenanceBuilder) prune() {
	partitions := slices.Sorted(maps.Keys(o.sums))
	o.last = 0
	for i, p := range partitions {
		if i < o.maxParts {
			o.last = p
			continue
		}
		delete(o.sums, p)
		delete(o.seen, p)
	}
}

// finish completes the first line.
func (o *provenanceBuilder) finish() {
	for _, in := range o.run.Job.Inputs {
		if run, output, ok := sheaf.CutResult(in.Source); ok {
			o.file.Reads = append(o.file.Reads, api.ProvenanceRead{Input: in.Name, Run: sheaf.RunID(run), Output: output})
		}
	}
	if o.dir {
		o.file.Files = o.files
		for i, p := range slices.Sorted(maps.Keys(o.sums)) {
			if i < o.maxParts {
				o.parts = append(o.parts, *o.sums[p])
			}
		}
	}
	o.file.Partitions = sheaf.Ranges{}
	count := 0
	for i := range o.producers {
		for j := range 64 {
			if o.producers[i]&(1<<j) == 0 {
				continue
			}
			count++
			n := len(o.file.Partitions)
			if n == maxProducerRanges && o.file.Partitions[n-1].Last != i*64+j-1 {
				o.file.More = true
			}
			if !o.file.More {
				o.file.Partitions = o.file.Partitions.Add(i*64 + j)
			}
		}
	}
	if o.dir {
		o.file.Parts = count
	}
}

// writeParts writes the listed parts, each with the execution that produced it and the atoms that it read.
func (a *API) writeParts(ctx context.Context, o *provenanceBuilder, atoms int, out *ndjsonWriter) error {
	for from := 0; from < len(o.parts); {
		if p := &o.parts[from]; o.run.IsReduce(p.Partition) { // it read the merged outputs, which have their own provenance
			o.complete(p)
			for _, x := range o.run.Job.Outputs {
				p.Atoms = append(p.Atoms, api.Atom{Path: x.Path, Input: x.Name, Dir: true})
			}
			p.AtomsAll = len(p.Atoms)
			if err := out.write(api.ProvenanceLine{Part: p}); err != nil {
				return err
			}
			from++
			continue
		}
		// Consecutive partitions are read together: the parts of a file are in order.
		to := from + 1
		for to < len(o.parts) && to-from < shardBatchSize && o.parts[to].Partition == o.parts[to-1].Partition+1 &&
			!o.run.IsReduce(o.parts[to].Partition) {
			to++
		}
		batch := o.parts[from:to]
		err := a.Server.Shards(ctx, o.run, batch[0].Partition, len(batch), atoms, func(read outputs.ShardInfo) error {
			p := &batch[read.Partition-batch[0].Partition]
			o.complete(p)
			p.Key, p.AtomsAll = read.Key, read.Total
			if s := o.run.Job.Split; o.run.Job.IsDownstream() && s.From.Key != nil { // its row may have mixed values
				p.Key = s.Identify(s.NameValues(read.Key)).Name()
			}
			p.Atoms = appendAtoms(nil, read.Atoms)
			err := out.write(api.ProvenanceLine{Part: p})
			p.Atoms = nil
			return err
		})
		if err != nil {
			return err
		}
		from = to
	}
	return nil
}

func appendAtoms(to []api.Atom, atoms []sheaf.Atom) []api.Atom {
	for _, x := range atoms {
		to = append(to, api.Atom{Path: x.Path, Input: x.Input, Size: x.Size, Dir: x.Dir, Identity: x.Identity})
	}
	return to
}

// complete adds the state's data about its execution to a part.
func (o *provenanceBuilder) complete(p *api.ProvenancePart) {
	if current := o.snap.Partition(o.run, p.Partition); current.Attempt == p.Attempt {
		p.MadeBy, p.Started, p.Ended = current.MadeBy, current.Started, current.Ended
		if current.Node != "" {
			p.Node = o.snap.RanOn(o.run, p.Partition)
		}
	}
	p.NodeName = nodeName(o.snap, p.Node)
}
