package command

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/download"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// flatHelp describes -flat.
const flatHelp = "write no folder per partition: their numbers go into the files' names, and partitions.jsonl lists them"

func jobResults(e *env) *cobra.Command {
	var dir, partitions, provenance string
	var maxParts int
	var failed bool
	var opts download.Options
	c := runIDCommand(e, "results JOB", "Download the result of a run",
		"Downloads the result of a run to a folder: outputs, stdout and stderr of all partitions, and a manifest.\n"+
			"It verifies the files' digests, and resumes earlier downloads, even in the middle of a file. Without -o, it lists "+
			"the files.\nUnless the run has succeeded, it writes what exists, and exits with 3.\n"+
			"With -provenance, it shows which partitions produced a file, or all files below a directory, on which nodes, from "+
			"which inputs, and with which task.",
		func(ctx context.Context, client *api.Client, id string) (err error) {
			if opts.Partitions, err = parsePartitions(partitions); err != nil {
				return err
			}
			opts.Partial = opts.Partial || partitions != ""
			switch {
			case failed && (provenance != "" || opts.Flat):
				return exit.Usagef("-failed lists or downloads the outputs of failed attempts: remove -provenance and -flat")
			case opts.Output != "" && (failed || provenance != ""):
				return exit.Usagef("-output selects a part of the result: remove -failed and -provenance")
			case provenance != "" && (dir != "" || opts.Partial):
				return exit.Usagef("-provenance needs the merged result: remove -o, -partition and -partial")
			}
			run, _, err := client.Run(ctx, id, api.Read{}) // unlike a summary, it never takes a name for the job of another region
			if err != nil {
				return err
			}
			if err := checkOutput(&run.Job, opts.Output); err != nil {
				return err
			}
			if run.Job.Trial {
				e.ui.Warnf("run %s is a trial with -limit, so its result is not whole\nto fetch another run, name it by its ID", run.ID)
			}
			d := download.Downloader{UI: e.ui, Conn: e.conn, Client: client}
			switch {
			case failed:
				if dir != "" {
					if err := userfile.CheckResultDir(dir, result.Layout{Outputs: true}); err != nil {
						return err
					}
				}
				return d.Failed(ctx, id, dir, opts.Partitions)
			case provenance != "":
				return d.Provenance(ctx, id, provenance, maxParts)
			case dir == "":
				return d.List(ctx, id, opts)
			}
			if err := userfile.CheckWritable(dir); err != nil {
				return err
			}
			if err := userfile.CheckResultDir(dir, userfile.ResultLayout(&run.Job, opts.Flat)); err != nil {
				return err
			}
			if err := d.Write(ctx, id, dir, opts); err != nil {
				return err
			}
			s := sheaf.RunSummary{RunStub: run.RunStub}
			progress.FetchLogGaps(ctx, client, &s)
			progress.PrintLogGaps(e.ui.Stderr, s)
			if run.Status != sheaf.RunSucceeded {
				return exit.Errorf(exit.RunFailed, "the result in %s is incomplete: run %s has the status %s", dir, run.ID, run.Status)
			}
			return nil
		})
	c.PreRun = func(c *cobra.Command, _ []string) {
		if dir == "" {
			ignored.NoOutputDir.Warn(e.ui, c.Flags())
		}
		if provenance == "" {
			ignored.NoProvenance.Warn(e.ui, c.Flags())
		}
	}
	f := c.Flags()
	f.StringVar(&dir, "o", "", "write the result to this `DIR`")
	f.BoolVar(&opts.Flat, "flat", false, flatHelp)
	f.StringVar(&opts.Output, "output", "", "only the output with this `NAME`, without the logs")
	f.StringVar(&partitions, "partition", "", "only the unmerged outputs of the partitions in `LIST`, for example 3,7-9")
	f.StringVar(&provenance, "provenance", "",
		"show the origin of a file: a `PATH` from the list, which begins with the output's name, or stdout, stderr, or a path below "+
			"partitions/")
	f.IntVar(&maxParts, "n", 0, "with -provenance, show at most `N` partitions; default: 100")
	f.BoolVar(&failed, "failed", false, "the outputs of failed attempts, if the job keeps them, in folders by partition and attempt")
	f.BoolVar(&opts.Partial, "partial", false, "download the unmerged outputs committed so far, one folder per partition")
	return c
}

// checkOutput rejects a value of -output that is not in the result of a job.
func checkOutput(job *sheaf.Job, name string) error {
	var names []string
	for _, o := range job.Results() {
		names = append(names, o.Name)
	}
	if name == "" || slices.Contains(names, name) {
		return nil
	}
	return exit.Usagef("-output %q: the job has no such output\nits outputs: %s", name, cmp.Or(strings.Join(names, ", "), "none"))
}
