// Package conflict finds outputs of a run that cannot be merged, as they are committed. An Index holds a hash for
// each path and finds which earlier output may conflict with a new one. Between then compares the two outputs byte for byte, so that two
// paths with the same hash are never reported. A Detector reads the manifests from the nodes and logs what it finds.
//
// The rules are those of the merge (package data/output/merge). Two partitions conflict if both wrote the same path
// to an output that is merged by union and treats conflicts as errors. They also conflict, under union and concat
// alike, if one has a file where the other has a directory. The merge finds all conflicts beyond the limits of this
// package, and the rarer kinds: links that differ under concat, and names that collide once they are renamed.
package conflict

import (
	"hash/maphash"
	"iter"

	"github.com/sheaf-run/agent/sheaf"
)

// Budget is how many more paths several indexes may hold together.
type Budget struct{ Left int }

// Index holds the paths of a run's outputs. It is for one goroutine.
type Index struct {
	rules  map[string]bool // by watched output; true if two files with the same path conflict
	budget *Budget
	seen   map[uint64]entry
}

// entry is the partition that first had a path, and whether the path was a directory.
type entry uint32

func newEntry(partition int, dir bool) entry {
	e := entry(partition) << 1
	if dir {
		e |= 1
	}
	return e
}

func (e entry) partition() int { return int(e >> 1) }
func (e entry) dir() bool      { return e&1 != 0 }

// seed makes the hashes unpredictable.
var seed = maphash.MakeSeed()

// CanConflict reports whether outputs of the job can conflict, as far as this package knows.
func CanConflict(job *sheaf.Job) bool { return len(outputRules(job)) > 0 }

func outputRules(job *sheaf.Job) map[string]bool {
	var rules map[string]bool
	for _, o := range job.Outputs {
		union := o.Merge == sheaf.MergeUnion || o.Merge == ""
		strict := union && (o.OnConflict == sheaf.ConflictError || o.OnConflict == "")
		if strict || o.Merge == sheaf.MergeConcat {
			if rules == nil {
				rules = map[string]bool{}
			}
			rules[o.Name] = strict
		}
	}
	return rules
}

// New returns an index for a run of the job. It shares the budget with other indexes.
func New(job *sheaf.Job, budget *Budget) *Index {
	return &Index{rules: outputRules(job), budget: budget, seen: map[uint64]entry{}}
}

// Close returns the index's paths to the budget.
func (x *Index) Close() {
	x.budget.Left += len(x.seen)
	x.seen = nil
}

// maxCandidates is how many partitions Add returns: one is usually enough.
const maxCandidates = 8

// Add adds the files of a partition, in the order of their manifest. It returns earlier partitions that may conflict
// with it, at most maxCandidates.
func (x *Index) Add(partition int, files []sheaf.File) (candidates []int) {
	var last sheaf.File
	for i := range files {
		f := &files[i]
		strict, watched := x.rules[f.Output]
		if !watched {
			continue
		}
		for dir := range parents(f.Path) {
			if last.Output == f.Output && len(last.Path) > len(dir) && last.Path[len(dir)] == '/' && last.Path[:len(dir)] == dir {
				continue // also a directory of the previous file
			}
			candidates = x.insert(f.Output, dir, partition, true, strict, candidates)
		}
		candidates = x.insert(f.Output, f.Path, partition, false, strict, candidates)
		last = *f
	}
	return candidates
}

// parents yields the directories above a path, outermost first.
func parents(path string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range len(path) {
			if path[i] == '/' && !yield(path[:i]) {
				return
			}
		}
	}
}

func (x *Index) insert(output, path string, partition int, dir, strict bool, candidates []int) []int {
	var h maphash.Hash
	h.SetSeed(seed)
	_, _ = h.WriteString(output) // these writes cannot fail
	_ = h.WriteByte(0)
	_, _ = h.WriteString(path)
	key := h.Sum64()
	first, known := x.seen[key]
	switch {
	case !known && x.budget.Left <= 0: // the merge compares it
	case !known:
		x.budget.Left--
		x.seen[key] = newEntry(partition, dir)
	case first.partition() == partition || dir && first.dir() || !dir && !first.dir() && !strict:
	case len(candidates) < maxCandidates && (len(candidates) == 0 || candidates[len(candidates)-1] != first.partition()):
		return append(candidates, first.partition())
	}
	return candidates
}

// Between returns the conflict that keeps the outputs of two partitions from being merged: the first one, bytewise by
// output and then by path. It returns false if there is none.
func Between(job *sheaf.Job, a, b int, filesA, filesB []sheaf.File) (sheaf.OutputConflict, bool) {
	if a > b {
		a, b, filesA, filesB = b, a, filesB, filesA
	}
	rules := outputRules(job)
	var found *sheaf.OutputConflict
	consider := func(n outputPath, dir bool) {
		if found == nil || n.output < found.Output || n.output == found.Output && n.path < found.Path {
			found = &sheaf.OutputConflict{Output: n.output, Path: n.path, Partitions: [2]int{a, b}, Directory: dir}
		}
	}
	pathsA, pathsB := newPathSet(filesA), newPathSet(filesB)
	for n := range pathsA.files {
		strict, watched := rules[n.output]
		switch {
		case !watched:
		case strict && pathsB.files[n]:
			consider(n, false)
		case pathsB.dirs[n]:
			consider(n, true)
		}
	}
	for n := range pathsB.files {
		if _, watched := rules[n.output]; watched && pathsA.dirs[n] {
			consider(n, true)
		}
	}
	if found == nil {
		return sheaf.OutputConflict{}, false
	}
	return *found, true
}

type outputPath struct{ output, path string }

// pathSet holds the paths of one partition.
type pathSet struct{ files, dirs map[outputPath]bool }

func newPathSet(files []sheaf.File) pathSet {
	p := pathSet{make(map[outputPath]bool, len(files)), map[outputPath]bool{}}
	for i := range files {
		f := &files[i]
		p.files[outputPath{f.Output, f.Path}] = true
		for dir := range parents(f.Path) {
			p.dirs[outputPath{f.Output, dir}] = true
		}
	}
	return p
}
