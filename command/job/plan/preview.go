package plan

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// defaultPreviewLimit is the number of partitions that a preview prints by default.
const defaultPreviewLimit = 10

// partitionPreview is the part of a partition's JSON form that a preview prints.
type partitionPreview struct {
	Index int    `json:"index"`
	Key   string `json:"key"`
	Bytes int64  `json:"bytes"`
	Count int    `json:"count"` // number of atoms; 0 from agents that send all atoms
	Atoms []struct {
		Path string `json:"path"`
	} `json:"atoms"`
}

// Preview prints the first n partitions of a job, and the totals. With n = 0 it prints ten, or all with -json.
func (p *Planner) Preview(ctx context.Context, job *sheaf.Job, n int) error {
	limit := n
	if n == 0 && !p.UI.JSON {
		limit = defaultPreviewLimit
	}
	total, err := p.previewAll(ctx, api.PreviewRequest{Job: *job, Limit: limit, Brief: !p.UI.JSON}, func(raw json.RawMessage) error {
		if p.UI.JSON {
			_, err := fmt.Fprintf(p.UI.Stdout, "%s\n", raw)
			return err
		}
		return p.printPartition("", raw, job.Split)
	})
	if err != nil {
		return previewError(err)
	}
	p.UI.WarnEscaped(total.Warnings...)
	if p.UI.JSON {
		return nil
	}
	if total.Partitions > limit && limit > 0 {
		p.UI.Printf("… and %s more\n", phrase.Comma(total.Partitions-limit))
	}
	p.UI.Printf("%s, %s, %s; the smallest %s, the largest %s\n",
		phrase.Count(total.Partitions, "partition"), phrase.Count(total.Atoms, "atom"),
		phrase.Bytes(total.Bytes), phrase.Bytes(total.SmallestBytes), phrase.Bytes(total.LargestBytes))
	return nil
}

// printPartition prints a line that describes a partition of a preview.
func (p *Planner) printPartition(indent string, raw json.RawMessage, split *sheaf.Split) error {
	var s partitionPreview
	if err := json.Unmarshal(raw, &s); err != nil {
		return fmt.Errorf("read partition: %w", err)
	}
	_, err := fmt.Fprintln(p.UI.Stdout, indent+s.format(split))
	return err
}

func (s partitionPreview) format(split *sheaf.Split) string {
	if values := split.NameValues(s.Key); values != nil { // each partition reads all inputs
		return fmt.Sprintf("%6d  %s", s.Index, phrase.Escape(values.String()))
	}
	line := fmt.Sprintf("%6d  %9s  %s", s.Index, phrase.Bytes(s.Bytes), phrase.Count(max(s.Count, len(s.Atoms)), "atom"))
	if s.Key != "" {
		line += "  group " + phrase.Escape(s.Key)
	}
	if len(s.Atoms) > 0 {
		line += "  " + phrase.Escape(s.Atoms[0].Path)
	}
	if len(s.Atoms) > 1 {
		line += " … " + phrase.Escape(s.Atoms[len(s.Atoms)-1].Path)
	}
	return line
}

// previewError gives errors about a preview's inputs the exit code for invalid input.
func previewError(err error) error {
	switch sheaf.ClassOf(err) {
	case sheaf.Invalid, sheaf.Denied, sheaf.NotFound:
		return &exit.Error{Code: exit.Usage, Err: err}
	}
	return err
}
