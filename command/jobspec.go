package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/jobspec/bacalhau"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

func newBuilder(e *env) *flagjob.Builder {
	drivers := func(ctx context.Context) map[string]sheaf.ConfigSchema { return driverSchemas(ctx, e.conn) }
	return &flagjob.Builder{UI: e.ui, Drivers: drivers}
}

// driverSchemas returns the drivers that jobs may name: the built-in ones and, if a cluster responds in time, the plugins on its
// nodes.
func driverSchemas(ctx context.Context, conn *connection.Settings) map[string]sheaf.ConfigSchema {
	schemas := schema.BuiltIn()
	client, err := conn.Client()
	if err != nil {
		return schemas
	}
	ctx, cancel := context.WithTimeout(ctx, driverListTimeout)
	defer cancel()
	nodes, _, err := client.Nodes(ctx, api.Read{Stale: true})
	if err != nil {
		return schemas // files can be checked without a cluster
	}
	for _, n := range nodes {
		for _, d := range n.Drivers {
			if _, known := schemas[d.Name]; !known {
				schemas[d.Name] = sheaf.ConfigSchema{Driver: d.Name, Open: true}
			}
		}
	}
	return schemas
}

// driverListTimeout bounds how long to wait for the cluster's list of drivers.
const driverListTimeout = 10 * time.Second

// applyNamespace moves a job from the default namespace to the selected one, as the API does.
func applyNamespace(e *env, b *flagjob.Builder, job *sheaf.Job) {
	e.namespaceUsed = true
	ns := e.conn.Config().Namespace
	isSelected := ns != "" && ns != connection.All
	if !isSelected || ns == job.Namespace || job.Namespace != sheaf.DefaultNamespace {
		return
	}
	if b.SetsNamespace() {
		ignored.SelectedNamespace.With(ns).WarnOf(e.ui, `namespace = "default" in the jobspec`)
	}
	job.Namespace = ns
}

// warnNamespaceFlag warns if the jobspec overrides -namespace.
func warnNamespaceFlag(e *env, c *cobra.Command, job *sheaf.Job) {
	ns := e.conn.Flags.Namespace
	if ns != "" && job.Namespace != sheaf.DefaultNamespace && job.Namespace != ns {
		ignored.OwnNamespace.With(job.Namespace).Warn(e.ui, c.Flags())
	}
}

func jobValidate(e *env) *cobra.Command {
	b := newBuilder(e)
	c := newCommand("validate FILE", "Check a jobspec offline",
		"Checks a jobspec; - reads stdin. It needs no agent, but asks one about drivers that are not built in.",
		func(c *cobra.Command, args []string) error {
			jobs, err := b.LoadAll(c.Context(), args[0], false)
			if err != nil {
				return err
			}
			var names []string
			for _, job := range jobs {
				b.WarnJob(job)
				names = append(names, job.Name)
			}
			if len(jobs) == 1 {
				return e.ui.Resultf(jobs[0], names[0], "%s: job %q is valid", args[0], names[0])
			}
			if ok, err := e.ui.Encode(jobs, names...); ok {
				return err
			}
			e.ui.Printf("%s: %d jobs are valid: %s\n", args[0], len(jobs), strings.Join(names, ", "))
			return nil
		})
	b.BindVariables(c)
	return c
}

func formatJobspecs(ui *output.UI) *cobra.Command {
	var check bool
	c := newCommand("fmt FILE...", "Format jobspecs",
		"Formats jobspecs in place and prints the names of changed files; - formats stdin to stdout.",
		func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return exit.Usagef("`agent fmt` takes files\nusage: %s", c.UseLine())
			}
			changed := 0
			for _, path := range args {
				src, err := flagjob.ReadSource(path, ui.Stdin)
				if err != nil {
					return err
				}
				formatted, err := jobspec.Format(src.Name, src.Data)
				if err != nil {
					return flagjob.FormatDiagnostics(err)
				}
				if path == "-" && !check {
					if _, err := ui.Stdout.Write(formatted); err != nil {
						return err
					}
					continue
				}
				if bytes.Equal(formatted, src.Data) {
					continue
				}
				changed++
				ui.Println(path)
				if check {
					continue
				}
				if err := userfile.Rewrite(path, formatted); err != nil {
					return fmt.Errorf("write formatted file: %w", err)
				}
			}
			if check && changed > 0 {
				return exit.Usagef("not formatted: %s\nrun `agent fmt` without -check", phrase.Count(changed, "file"))
			}
			return nil
		})
	c.Args = nil
	c.Flags().BoolVar(&check, "check", false, "change no files; exit with code 2 if one is not formatted")
	return c
}

func jobInit(ui *output.UI) *cobra.Command {
	var template string
	c := newCommand("init [FILE]", "Write an example jobspec",
		"Writes a commented example of a jobspec to FILE (default: job.hcl), which must not exist; - is stdout.",
		func(_ *cobra.Command, args []string) error {
			path := "job.hcl"
			if len(args) > 0 {
				path = args[0]
			}
			example, err := jobspec.Template(template)
			if err != nil {
				return err
			}
			if path == "-" {
				_, err := ui.Stdout.Write(example)
				return err
			}
			if err := userfile.Create(path, example, 0o644, "name another file"); err != nil {
				return err
			}
			ui.Println(path)
			ui.Hintf("see what it would run: agent job plan %s", phrase.ShellQuote(path))
			return nil
		})
	c.Flags().StringVar(&template, "template", "glob", "the `KIND` of example: "+strings.Join(jobspec.TemplateNames(), ", "))
	return c
}

// conversion is the JSON output of `agent job convert`.
type conversion struct {
	Job   *sheaf.Job      `json:"job"`
	Notes []bacalhau.Note `json:"notes"`
}

func jobConvert(ui *output.UI) *cobra.Command {
	return newCommand("convert FILE", "Convert a Bacalhau job file",
		"Converts a Bacalhau job file, YAML or JSON, to HCL on stdout; - reads stdin. Comments at the top list settings that have "+
			"no equivalent.\n\n"+
			"  agent job convert job.yaml > job.hcl",
		func(c *cobra.Command, args []string) error {
			src, err := flagjob.ReadSource(args[0], ui.Stdin)
			if err != nil {
				return err
			}
			job, notes, err := bacalhau.Convert(src.Data, strings.TrimSuffix(filepath.Base(src.Name), filepath.Ext(src.Name)))
			if err != nil {
				return fmt.Errorf("%s: %w", src.Name, err)
			}
			if ok, err := ui.Encode(conversion{job, append([]bacalhau.Note{}, notes...)}, job.Name); ok {
				return err
			}
			for _, note := range notes {
				ui.Printf("# %s\n", note)
			}
			if len(notes) > 0 {
				ui.Println()
			}
			spec := jobspec.Write(job)
			if _, err := ui.Stdout.Write(spec); err != nil {
				return err
			}
			if len(notes) > 0 {
				ui.Hintf("read the notes at the top: they list settings that work differently here, or not at all")
			}
			_, _, err = jobspec.Parse(c.Context(), jobspec.Source{Name: "job.hcl", Data: spec}, jobspec.Options{Drivers: schema.BuiltIn()})
			diagnostics, ok := errors.AsType[jobspec.Diagnostics](err)
			if !ok {
				return err
			}
			for _, d := range diagnostics {
				ui.Hintf("before it can run: %v", d.Problem)
			}
			return nil
		})
}
