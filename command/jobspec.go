package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// variables are the flags that set a jobspec's variables.
type variables struct {
	vars  []string
	files []string
}

func (v *variables) bind(c *cobra.Command) {
	c.Flags().StringArrayVar(&v.vars, "var", nil, "set a variable, `NAME=VALUE`")
	c.Flags().StringArrayVar(&v.files, "var-file", nil, "set variables from a `FILE`")
}

// maxSource bounds how much of a file is read. Package jobspec enforces the documented limit.
const maxSource = 8 << 20

// load reads the jobspec in a file, or from stdin for "-".
func (e *env) load(ctx context.Context, path string, v variables) (*sheaf.Job, error) {
	src, err := e.read(path)
	if err != nil {
		return nil, err
	}
	opts := jobspec.Options{Drivers: schema.BuiltIn(), Vars: map[string]string{}, Env: os.Environ()}
	for _, set := range v.vars {
		name, value, ok := strings.Cut(set, "=")
		if !ok {
			return nil, usage("-var %q has no value: write it as NAME=VALUE", set)
		}
		opts.Vars[name] = value
	}
	e.warnOverridden("var", v.vars, assignedName)
	for _, f := range v.files {
		if f == "-" && path == "-" {
			return nil, usage("both the jobspec and -var-file are to be read from stdin\nwrite one of them to a file")
		}
		file, err := e.read(f)
		if err != nil {
			return nil, err
		}
		opts.VarFiles = append(opts.VarFiles, file)
	}
	job, warnings, err := jobspec.Parse(ctx, src, opts)
	if unknownDriver(err) {
		opts.Drivers = e.schemas(ctx)
		job, warnings, err = jobspec.Parse(ctx, src, opts)
	}
	for _, w := range warnings {
		e.warn(strings.TrimRight(w.Text(), "\n"))
	}
	if err == nil {
		err = e.sendBeside(job, src.Dir)
	}
	if err == nil {
		err = jobspec.Check(job, opts.Drivers)
	}
	if err != nil {
		return nil, mistakes(err)
	}
	e.jobspec = &src
	return job, e.addTable(ctx, job, src.Dir, opts.Drivers)
}

// unknownDriver reports whether parsing failed because the driver is not built in.
func unknownDriver(err error) bool {
	var ds jobspec.Diagnostics
	return errors.As(err, &ds) && slices.ContainsFunc(ds, func(d jobspec.Diagnostic) bool { return d.Problem.Field == "task.driver" })
}

// schemas returns the drivers that jobs may name: the built-in ones and, if a cluster answers soon, the plugins on its
// nodes.
func (e *env) schemas(ctx context.Context) map[string]sheaf.ConfigSchema {
	all := schema.BuiltIn()
	client, err := e.client()
	if err != nil {
		return all
	}
	ctx, cancel := context.WithTimeout(ctx, schemaPatience)
	defer cancel()
	nodes, _, err := client.Nodes(ctx, api.Read{Stale: true})
	if err != nil {
		return all // files can be checked without a cluster
	}
	for _, n := range nodes {
		for _, d := range n.Drivers {
			if _, known := all[d.Name]; !known {
				all[d.Name] = sheaf.ConfigSchema{Driver: d.Name, Open: true}
			}
		}
	}
	return all
}

// schemaPatience bounds how long to wait for the cluster's list of drivers.
const schemaPatience = 10 * time.Second

// mistakes formats each mistake in a jobspec with its source line.
func mistakes(err error) error {
	var ds jobspec.Diagnostics
	if !errors.As(err, &ds) {
		return err
	}
	var b strings.Builder
	for i, d := range ds {
		if i > 0 {
			b.WriteString("\n\n")
		}
		b.WriteString(strings.TrimRight(d.Text(), "\n"))
	}
	return &outcome{code: ExitUsage, text: b.String()}
}

func (e *env) read(path string) (jobspec.Source, error) {
	if path == "-" {
		b, err := io.ReadAll(io.LimitReader(e.in, maxSource))
		if err != nil {
			return jobspec.Source{}, fmt.Errorf("read stdin: %w", err)
		}
		dir, err := os.Getwd()
		return jobspec.Source{Name: "stdin", Dir: dir, Home: homeDir(), Data: inUTF8(b)}, err
	}
	f, err := os.Open(path)
	if err != nil {
		return jobspec.Source{}, usage("read jobspec: %v", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSource))
	if err != nil {
		return jobspec.Source{}, usage("read jobspec: %v", err)
	}
	dir, err := filepath.Abs(filepath.Dir(path))
	return jobspec.Source{Name: path, Dir: dir, Home: homeDir(), Data: inUTF8(b)}, err
}
