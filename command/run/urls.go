package run

import (
	"context"
	"fmt"
	"os"
	"path"
	"strconv"

	"github.com/sheaf-run/agent/api"
)

// The job's own split finds the files of URLs, so their names are known only to the agent, and the task's {out} can refer only to a
// file's name. It is therefore below a link, which each attempt points to the file's directory within its staging directory.

// urlFinder returns the files of a partition.
type urlFinder func(partition int) (api.PartitionInputs, error)

func newURLFinder(ctx context.Context, client *api.Client, run string) urlFinder {
	ctx = context.WithoutCancel(ctx) // partitions still end after Ctrl-C
	return func(partition int) (api.PartitionInputs, error) {
		inputs, err := client.PartitionInputs(ctx, run, partition, api.Read{})
		if err == nil && len(inputs.Atoms) == 0 {
			err = fmt.Errorf("partition %d has no files", partition)
		}
		return inputs, err
	}
}

// urlLabel names a partition by its first URL.
func (r *Runner) urlLabel(partition int) string {
	inputs, err := r.findURLs(partition)
	if err != nil {
		return fmt.Sprintf("partition %d", partition)
	}
	url, _ := r.list.Locate(inputs.Atoms[0].Path)
	if inputs.Total > 1 {
		return fmt.Sprintf("%s and %d more", url, inputs.Total-1)
	}
	return url
}

// outLink returns the link for a partition, which may be a reference.
func (r *Runner) outLink(partition string) string { return r.out.Hidden("link" + partition) }

// prepareURLOut is prepareOut for URLs.
func (r *Runner) prepareURLOut(partition int) error {
	inputs, err := r.findURLs(partition)
	if err != nil {
		return err
	}
	_, relative := r.list.Locate(inputs.Atoms[0].Path)
	dirs := r.command.StagedOutDirs(relative, partition)
	if err := r.out.Prepare(partition, dirs...); err != nil {
		return err
	}
	err = os.Symlink(path.Join(r.out.AbsStaging(partition), dirs[0]), r.outLink(strconv.Itoa(partition)))
	if os.IsExist(err) { // from an earlier attempt
		return nil
	}
	return err
}
