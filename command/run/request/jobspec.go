package request

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
)

var (
	// jobspecFlags apply only to `agent run FILE`.
	jobspecFlags = []string{"only", "limit", "var", "var-file", "param", "secret"}
	// sharedFlags apply to a jobspec and to a command. A jobspec always resumes.
	sharedFlags = []string{"o", "j", "on", "shared-fs", "dry-run", "resume", "rerun", "json", "t", "q", "ui", "env", "detach", "via",
		"keep-failed"}
)

// Jobspec selects the jobs of a file.
type Jobspec struct {
	File          string // "" for a command
	Only, Secrets []string
	Limit         int
}

func (f *Jobspec) bind(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.Only, "only", nil, "with a jobspec: run this `JOB` and those that it needs")
	flags.IntVar(&f.Limit, "limit", 0, "with a jobspec: try it on the first `N` rows or partitions")
	flags.StringArrayVar(&f.Secrets, "secret", nil, "with a jobspec: give a temporary cluster the secret `NAME=FILE`; may be repeated")
}

// check rejects the flags that apply only to a command.
func (f *Jobspec) check(c *cobra.Command, targetFlags []string) (err error) {
	if c.Flags().Changed("secret") && c.Flags().Changed("via") {
		return exit.Usagef("-secret cannot be combined with -via, which would copy its file\nlog in, and run the command there")
	}
	if c.Flags().Changed("portable") {
		return exit.Usagef("-portable does not work with a jobspec, whose state has secrets and jobs that run\n" +
			"write the pipeline as a script: see docs/resume-reference.md#a-script-as-a-pipeline")
	}
	if c.Flags().Changed("by-time") {
		return exit.Usagef("-by-time does not apply to a jobspec\nwrite by_time = true in the job")
	}
	allowed := slices.Concat(jobspecFlags, sharedFlags, targetFlags)
	c.LocalNonPersistentFlags().VisitAll(func(flag *pflag.Flag) {
		if flag.Changed && !slices.Contains(allowed, flag.Name) {
			err = exit.Usagef("-%s needs -- and a command, and does not apply to %s\nremove it: docs/jobspec.md lists what a job can "+
				"set", flag.Name,
				f.File)
		}
	})
	return err
}

// isJobspec reports whether an argument without a command names a jobspec. Any other is an item whose command is missing.
func isJobspec(arg string) bool {
	if arg == "-" {
		return true
	}
	if ext := strings.ToLower(filepath.Ext(arg)); ext != "" {
		return ext == ".hcl" || ext == ".json"
	}
	info, err := os.Stat(arg)
	return err == nil && !info.IsDir() && info.Mode()&0o111 == 0
}
