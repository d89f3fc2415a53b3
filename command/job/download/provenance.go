package download

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// Provenance prints where a file of the result comes from.
func (d *Downloader) Provenance(ctx context.Context, run, path string, maxParts int) error {
	report := struct {
		api.ProvenanceFile
		MadeOf []api.ProvenancePart `json:"made_of"`
	}{MadeOf: []api.ProvenancePart{}}
	var ids []string
	var err error
	path = strings.TrimPrefix(path, "outputs/") // accept the path as it is in the directory that -o writes
	report.ProvenanceFile, err = d.Client.Provenance(ctx, run, path, api.ProvenanceOptions{Parts: maxParts},
		func(p api.ProvenancePart) error {
			report.MadeOf = append(report.MadeOf, p)
			ids = append(ids, fmt.Sprint(p.Partition))
			return nil
		})
	if err != nil {
		return err
	}
	if ok, err := d.UI.Encode(report, ids...); ok {
		return err
	}
	f := report.ProvenanceFile
	fields, err := provenanceFields(f)
	if err != nil {
		return err
	}
	d.UI.Printf("%s\n", phrase.Escape(strings.Trim(f.Output+"/"+f.Path, "/")))
	for _, field := range fields {
		if field.value != "" {
			d.UI.Printf("  %-11s %s\n", field.name, phrase.Escape(field.value))
		}
	}
	for _, p := range report.MadeOf {
		printPart(d.UI.Stdout, f, p)
	}
	if n := f.Parts - len(report.MadeOf); n > 0 {
		d.UI.Hintf("and %s more: set -n to show more of them", phrase.Comma(n))
	}
	return nil
}

func isLog(f api.ProvenanceFile) bool { return f.Output == "" }

type field struct{ name, value string }

func provenanceFields(f api.ProvenanceFile) ([]field, error) {
	var config strings.Builder
	enc := json.NewEncoder(&config)
	enc.SetEscapeHTML(false)
	if len(f.Config) > 0 {
		if err := enc.Encode(f.Config); err != nil {
			return nil, err
		}
	}
	var size, digest, link, merge string
	if !isLog(f) {
		size, digest, link = phrase.Bytes(f.Size), f.SHA256, f.Link
		if f.Files > 0 {
			size += " in " + phrase.Count(f.Files, "file")
		}
		merge = fmt.Sprintf("%s, merge = %q", f.Output, f.Merge)
	}
	partitions := f.Partitions.String()
	if f.More {
		partitions += ",…"
	}
	fields := []field{
		{"size", size},
		{"sha256", digest},
		{"link to", link},
		{"run", fmt.Sprintf("%s of job %q", f.Run, f.Job)},
		{"output", merge},
		{"partitions", partitions},
		{"task", fmt.Sprintf("%s, by driver %s", f.Task, f.Driver)},
		{"config", strings.TrimSuffix(config.String(), "\n")},
		{"image", f.Image},
		{"setup", f.Setup},
	}
	for _, read := range f.Reads {
		fields = append(fields, field{"input", fmt.Sprintf("%s is output %s of run %s", read.Input, read.Output, read.Run)})
	}
	return fields, nil
}

func printPart(w io.Writer, f api.ProvenanceFile, p api.ProvenancePart) {
	extent := fmt.Sprintf("%s at byte %d", phrase.Bytes(p.Size), p.Offset)
	if f.Files > 0 {
		extent = phrase.Bytes(p.Size) + " in " + phrase.Count(p.Files, "file")
	}
	if isLog(f) {
		extent = "its output"
	}
	fmt.Fprintf(w, "partition %d, attempt %d, on %s: %s\n",
		p.Partition, p.Attempt, output.NodeLabel(p.NodeName, p.Node), extent)
	if m := p.MadeBy; m != nil {
		fmt.Fprintf(w, "  reused from partition %d of run %s\n", m.Partition, m.Run)
	}
	if p.Path != "" {
		fmt.Fprintf(w, "  as %s\n", phrase.Escape(p.Path))
	}
	if p.SHA256 != "" && f.SHA256 == "" {
		fmt.Fprintf(w, "  sha256 %s\n", p.SHA256)
	}
	if p.Key != "" {
		fmt.Fprintf(w, "  of group %s\n", phrase.Escape(p.Key))
	}
	for _, a := range p.Atoms {
		fmt.Fprintf(w, "  read %s  %s  %s\n", phrase.Escape(a.Path), phrase.Bytes(a.Size), phrase.Escape(sheaf.IdentityText(a.Identity)))
	}
	if n := p.AtomsAll - len(p.Atoms); n > 0 {
		fmt.Fprintf(w, "  and %s more\n", phrase.Comma(n))
	}
}
