package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// TestPreviewOfLargePartition: the list of a partition's files may be longer than one message between agents.
func TestPreviewOfLargePartition(t *testing.T) {
	const files = 10_000 // with names of 240 bytes: 2.9 MB of JSON, and three messages
	dir := t.TempDir()
	name := func(i int) string { return fmt.Sprintf("%06d%s", i, strings.Repeat("x", 234)) }
	for i := range files {
		if err := os.WriteFile(filepath.Join(dir, name(i)), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	s := startAgent(t)
	client, err := api.New(api.Config{Address: s.base})
	if err != nil {
		t.Fatal(err)
	}
	job := sheaf.Job{
		Name: "large", Inputs: []sheaf.Input{{Name: "in", Source: sheaf.FileURL(dir), Mount: "/in"}},
		Split: &sheaf.Split{Glob: "/*", BatchSize: files - 1}, Task: sheaf.Task{Name: "t", Driver: "mock"},
	}
	jobspec.Defaults(&job)
	for brief, want := range map[bool][]int{false: {files - 1, 1}, true: {2, 1}} {
		var got []int
		total, err := client.Preview(context.Background(), api.PreviewRequest{Job: job, Brief: brief}, func(raw json.RawMessage) error {
			var line struct {
				Count int
				Atoms []struct{ Path string }
			}
			if err := json.Unmarshal(raw, &line); err != nil {
				return err
			}
			if len(got) == 0 && (line.Atoms[0].Path != "/in/"+name(0) || line.Atoms[len(line.Atoms)-1].Path != "/in/"+name(files-2) ||
				brief && line.Count != files-1) {
				t.Errorf("brief %v: got %d atoms from %s in the first partition, want all files but the last",
					brief, line.Count, line.Atoms[0].Path)
			}
			got = append(got, len(line.Atoms))
			return nil
		})
		if err != nil || total.Atoms != files || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("brief %v: got %v atoms, want %v; %+v, %v", brief, got, want, total, err)
		}
	}
}
