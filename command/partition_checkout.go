package command

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/checkout"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

func partitionCheckout(e *env) *cobra.Command {
	var dir string
	c := partitionCommand(e, "checkout JOB/PARTITION DIR", "Copy a partition to a directory, to debug it",
		"Writes a partition's inputs, the job's files and a script, run.sh, with the partition's command and variables to a new or empty "+
			"directory. Secrets are left out. If the job has inputs or variables, the token needs submit-jobs.",
		func(ctx context.Context, client *api.Client, run string, index int) error {
			archive, err := client.Checkout(ctx, run, index)
			if err != nil {
				return err
			}
			defer func() { _ = archive.Close() }() // only read
			warnings, err := checkout.Write(dir, archive)
			if err != nil {
				return err
			}
			for _, w := range warnings {
				e.ui.Warnf("%s", w)
			}
			script := filepath.Join(dir, checkout.ScriptName)
			if strings.HasPrefix(script, "-") {
				script = "./" + script
			}
			e.ui.Hintf("run partition %d: sh %s", index, phrase.ShellQuote(script))
			return nil
		})
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		if !strings.Contains(args[0], "/") {
			return exit.Usagef("%q has no partition: write it as JOB/17", args[0])
		}
		dir = userfile.ExpandHome(args[1])
		return checkout.CheckDir(dir)
	}
	return c
}
