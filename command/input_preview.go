package command

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// previewShown is the default number of partitions that people see.
const previewShown = 10

func (e *env) inputPreview() *cobra.Command {
	var vars variables
	var n int
	c := &cobra.Command{
		Use: "preview FILE", Short: "Show how the inputs would be split",
		Long: "Splits the inputs of a jobspec as a run would, without running it. With -json, it prints all partitions, one per line.\n" +
			"If no agent answers, it reads the files on this machine.\n\n" + exitHelp,
		Args: args(1, "one file"),
		RunE: func(c *cobra.Command, given []string) error {
			job, err := e.load(c.Context(), given[0], vars)
			if err != nil {
				return err
			}
			return e.reachOrLocal(c.Context(), job, func(ctx context.Context, client *api.Client) error {
				return e.preview(ctx, client, job, n)
			})
		},
	}
	vars.bind(c)
	c.Flags().IntVar(&n, "n", 0, "show `N` partitions; default: 10, or all with -json")
	return c
}

// reachOrLocal uses the running agent. If the environment names none and none answers, it starts a temporary one.
func (e *env) reachOrLocal(ctx context.Context, job *sheaf.Job, do func(context.Context, *api.Client) error) error {
	client, err := e.client()
	if err != nil {
		return err
	}
	if e.apiConfig().Address == "" && e.connect.Region == "" {
		here, err := e.clientIn("")
		if err != nil {
			return err
		}
		defer here.Close()
		if err := here.Alive(ctx); sheaf.ClassOf(err) == sheaf.Unavailable {
			if runtime.GOOS != "linux" {
				return err
			}
			e.hint("no agent answers at %s: reading the files on this machine", client.Address())
			return e.withLocal(ctx, job, do)
		}
	}
	e.inNamespace(job)
	if client, err = e.homeOf(ctx, job); err != nil {
		return err
	}
	return do(ctx, client)
}

// shardLine is the part of a partition's JSON form that people see.
type shardLine struct {
	Index int    `json:"index"`
	Key   string `json:"key"`
	Bytes int64  `json:"bytes"`
	Count int    `json:"count"` // number of atoms; 0 from agents that send all atoms
	Atoms []struct {
		Path string `json:"path"`
		B64  string `json:"path_b64"`
	} `json:"atoms"`
}

func (e *env) preview(ctx context.Context, client *api.Client, job *sheaf.Job, n int) error {
	limit := n
	if n == 0 && !e.json {
		limit = previewShown
	}
	total, err := client.Preview(ctx, api.PreviewRequest{Job: *job, Limit: limit, Brief: !e.json}, func(raw json.RawMessage) error {
		if e.json {
			_, err := fmt.Fprintf(e.out, "%s\n", raw)
			return err
		}
		var s shardLine
		if err := json.Unmarshal(raw, &s); err != nil {
			return fmt.Errorf("read partition: %w", err)
		}
		_, err := fmt.Fprintln(e.out, s.text(job.Split))
		return err
	})
	if err != nil {
		return previewError(err)
	}
	for _, w := range total.Warnings {
		e.warn(printable(w))
	}
	if e.json {
		return nil
	}
	if total.Partitions > limit && limit > 0 {
		fmt.Fprintf(e.out, "… and %s more\n", humanize.Comma(int64(total.Partitions-limit)))
	}
	fmt.Fprintf(e.out, "%s, %s, %s; the smallest %s, the largest %s\n",
		counted(total.Partitions, "partition"), counted(int(total.Atoms), "atom"),
		humanize.IBytes(uint64(total.Bytes)), humanize.IBytes(uint64(total.SmallestBytes)), humanize.IBytes(uint64(total.LargestBytes)))
	return nil
}

func (s shardLine) text(split *sheaf.Split) string {
	if values := split.NameValues(s.Key); values != nil { // each partition reads all inputs
		return fmt.Sprintf("%6d  %s", s.Index, printable(values.String()))
	}
	text := fmt.Sprintf("%6d  %9s  %s", s.Index, humanize.IBytes(uint64(s.Bytes)), counted(max(s.Count, len(s.Atoms)), "atom"))
	if s.Key != "" {
		text += "  group " + printable(s.Key)
	}
	if len(s.Atoms) > 0 {
		text += "  " + printable(s.Atoms[0].Path)
	}
	if len(s.Atoms) > 1 {
		text += " … " + printable(s.Atoms[len(s.Atoms)-1].Path)
	}
	return text
}

// previewError marks errors about a preview's inputs as wrong input.
func previewError(err error) error {
	switch sheaf.ClassOf(err) {
	case sheaf.Invalid, sheaf.Denied, sheaf.NotFound:
		return &outcome{code: ExitUsage, err: err}
	}
	return err
}
