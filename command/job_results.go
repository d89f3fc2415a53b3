package command

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/sheaf"
)

type downloadOptions struct {
	partial    bool // for runs without a merged result
	partitions sheaf.Ranges
	flat       bool // no folder per partition
}

func (e *env) jobResults() *cobra.Command {
	var dir, partitions, provenance string
	var most int
	var failed bool
	var o downloadOptions
	c := &cobra.Command{
		Use: "results JOB", Short: "Download the result of a run",
		Long: "Downloads the result of a run to a folder: outputs, stdout and stderr of all partitions, and a manifest.\n" +
			"It verifies the files' digests, and continues earlier downloads, even in the middle of a file. Without -o, it lists the files.\n" +
			"With -provenance, it shows which partitions made a file, or all files below a directory, on which nodes, from which inputs, and with which task.\n\n" +
			exitHelp,
		Args: args(1, "one run"),
		RunE: e.withRun(func(ctx context.Context, client *api.Client, run string) error {
			if partitions != "" {
				of, err := sheaf.ParseRanges(partitions)
				if err != nil {
					return err
				}
				o.partitions, o.partial = of, true
			}
			if failed {
				if provenance != "" || o.flat {
					return usage("-failed lists or downloads the outputs of failed attempts: remove -provenance and -flat")
				}
				if dir != "" {
					if err := checkResultDir(dir, result.Layout{Outputs: true}); err != nil {
						return err
					}
				}
				return e.failedOutputs(ctx, client, run, dir, o.partitions)
			}
			if provenance != "" {
				if dir != "" || o.partial {
					return usage("-provenance needs the merged result: remove -o, -partition and -partial")
				}
				return e.provenance(ctx, client, run, provenance, most)
			}
			if dir == "" {
				return e.listResult(ctx, client, run, o)
			}
			if err := checkFolder(dir); err != nil {
				return err
			}
			got, _, err := client.Run(ctx, run, api.Read{})
			if err != nil {
				return err
			}
			if err := checkResultDir(dir, resultLayout(&got.Job, o.flat)); err != nil {
				return err
			}
			if err := e.download(ctx, client, run, dir, o); err != nil {
				return err
			}
			s := sheaf.RunSummary{RunStub: sheaf.RunStub{ID: sheaf.RunID(run)}}
			findGaps(ctx, client, &s)
			e.gaps(e.err, s)
			return nil
		}),
	}
	c.PreRun = func(c *cobra.Command, _ []string) {
		if dir == "" {
			e.idle(c, "without -o", "flat")
		}
		if provenance == "" {
			e.idle(c, "without -provenance", "n")
		}
	}
	c.Flags().StringVar(&dir, "o", "", "write the result to this `DIR`")
	c.Flags().BoolVar(&o.flat, "flat", false, flatHelp)
	c.Flags().StringVar(&partitions, "partition", "", "only the unmerged outputs of the partitions in `LIST`, for example 3,7-9")
	c.Flags().StringVar(&provenance, "provenance", "",
		"show the origin of a file: a `PATH` from the list, which begins with the output's name, or stdout, stderr, or a path below partitions/")
	c.Flags().IntVar(&most, "n", 0, "with -provenance, show at most `N` partitions; default: 100")
	c.Flags().BoolVar(&failed, "failed", false,
		"the outputs of failed attempts, if the job keeps them, in folders by partition and attempt")
	c.Flags().BoolVar(&o.partial, "partial", false, "download the unmerged outputs committed so far, one folder per partition")
	return c
}

// flatHelp describes -flat.
const flatHelp = "write no folder per partition: their numbers go into the files' names, and partitions.jsonl lists them"

// listResult prints the files of the merged result, or those of partitions.
func (e *env) listResult(ctx context.Context, client *api.Client, run string, o downloadOptions) error {
	table := e.listing("OUTPUT", "SIZE", "PARTS", "PATH")
	add := func(f sheaf.File) error {
		return table.add(f, f.Output+"/"+f.Path, f.Output, fmt.Sprint(f.Size), fmt.Sprint(len(f.Parts)), f.Path)
	}
	var err error
	if o.partial {
		err = unmerged(ctx, client, run, o, func(all []sheaf.File) error {
			for _, f := range all {
				if err := add(f); err != nil {
					return err
				}
			}
			return nil
		})
	} else {
		err = client.Result(ctx, run, add)
	}
	if err != nil {
		return err
	}
	return table.end("no output files; to see the logs: agent job logs " + run)
}
