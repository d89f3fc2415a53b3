package split

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// digestBatch is how many files share a fingerprint: enough to make its cost negligible, and few enough to hold in memory.
const digestBatch = 1024

// Digest returns a digest of the data in one input of a job, and the number of files and directories that the job's split
// matches there. Files that the split leaves out do not count, except in an input that every partition reads whole.
// The digest is a SHA-256 of the fingerprints. It is followed by half of one of the versions, or by one of the old stamps if
// sources.Stamping has no versions. Only a local input has versions, and with by_time a constant of a third length stands for them.
func Digest(ctx context.Context, job *sheaf.Job, input string, sources source.Config) (digest []byte, matched int64, err error) {
	i := slices.IndexFunc(job.Inputs, func(in sheaf.Input) bool { return in.Name == input })
	if i < 0 {
		return nil, 0, sheaf.Invalid.Errorf("the job has no input %q", input).WithField("trigger.on_change")
	}
	sources, _ = sources.BeginListing() // a poll reads a weak file only when it is new
	in, how := job.Inputs[i], &sources.Stamping
	switch how.IsPoll = true; {
	case !shard.IsLocal(in):
		how.NoVersions, how.NoOldStamps = true, false
	case job.ByTime:
		how.NoVersions, how.NoOldStamps = true, true
	}
	sum, stamps := sha256.New(), sha256.New()
	in.Broadcast = false // or the rule would ignore it
	rules := watchedSplits(job.WithoutBroadcasts(), job.Inputs[i])
	if in.Latest { // its digest must not depend on the job, or an edit would look like a correction of all recent days
		in.Name, in.Mount = "result", "/result"
		rules = watchedSplits(&sheaf.Job{}, in)
	}
	for _, rule := range rules {
		singleJob := &sheaf.Job{Inputs: []sheaf.Input{in}, Split: &rule, Reuse: true}
		prints := shard.NewFingerprinter(singleJob)
		prints.UseVersions(singleJob, how.NoVersions)
		named := *singleJob // errors have the user's name for the input
		named.Inputs = []sheaf.Input{in}
		named.Inputs[0].Name = input
		stats, err := listForTrigger(ctx, job, &named, sources, func(v *shard.View) error {
			print := prints.Fingerprint(v)
			_, _ = sum.Write(print[:]) // never fails
			_, _ = stamps.Write(binary.BigEndian.AppendUint64(nil, prints.Stamp(v)))
			return nil
		})
		if err != nil {
			return nil, 0, err
		}
		matched += stats.Atoms
	}
	switch digest = sum.Sum(nil); {
	case !how.NoVersions:
		return append(digest, stamps.Sum(nil)[:sheaf.VersionsDigestBytes]...), matched, nil
	case how.NoOldStamps:
		return append(digest, make([]byte, sheaf.ByTimeDigestBytes)...), matched, nil
	}
	return stamps.Sum(digest), matched, nil
}

// SizesDigest is like [Digest], but covers only the names and sizes of the files.
func SizesDigest(ctx context.Context, job *sheaf.Job, input string, sources source.Config) (digest []byte, matched int64, err error) {
	sum := sha256.New()
	for _, in := range job.Inputs {
		if in.Name != input {
			continue
		}
		for _, rule := range watchedSplits(job.WithoutBroadcasts(), in) {
			stats, err := listForTrigger(ctx, job, &sheaf.Job{Inputs: []sheaf.Input{in}, Split: &rule}, sources, func(v *shard.View) error {
				for _, a := range v.Atoms {
					fmt.Fprintf(sum, "%q %d\n", a.Path, a.Size)
				}
				return nil
			})
			if err != nil {
				return nil, 0, err
			}
			matched += stats.Atoms
		}
	}
	return sum.Sum(nil), matched, nil
}

// watchedSplits returns splits that match the files of an input which the job's split uses, and nothing else.
func watchedSplits(job *sheaf.Job, in sheaf.Input) []sheaf.Split {
	var found []sheaf.Split
	s := job.Split
	switch {
	case in.Broadcast || s == nil || s.Columns() != nil || s.Rows != nil:
	case s.Combine != nil:
		found = appendOverSplits(s.Combine, in, nil)
	default:
		base := s.BasePath
		if base == "" && len(job.Inputs) > 1 {
			base = "/"
		}
		if base == "" || sheaf.PathWithin(in.Mount, base) || sheaf.PathWithin(base, in.Mount) {
			found = []sheaf.Split{{BasePath: base, Glob: s.Glob, Match: s.Match}}
		}
	}
	if found == nil {
		return []sheaf.Split{{BasePath: in.Mount, Glob: "/", BatchSize: 1, AllowEmpty: true}} // one atom with the digest of the whole
	}
	for i := range found {
		found[i].BatchSize, found[i].AllowEmpty = digestBatch, true
		found[i].SkipHidden, found[i].SkipDotfiles = s.SkipHidden, s.SkipDotfiles
	}
	return found
}

// appendOverSplits adds the selections of a combination's blocks over an input.
func appendOverSplits(c *sheaf.Combine, in sheaf.Input, found []sheaf.Split) []sheaf.Split {
	if c.Over != nil && c.Over.Input == in.Name {
		found = append(found, sheaf.Split{BasePath: in.Mount, Glob: c.Over.Glob, Match: c.Over.Match})
	}
	for i := range c.Of {
		found = appendOverSplits(&c.Of[i], in, found)
	}
	return found
}
