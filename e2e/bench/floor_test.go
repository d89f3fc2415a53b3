package main

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestFloors: a recorded run passes although it misses goals, and fails if any figure that misses one is half as good.
// The floor of uploads must also suit much slower CPUs.
func TestFloors(t *testing.T) {
	var recorded Results
	data, err := os.ReadFile("results/2026-12-30.json")
	if err != nil || json.Unmarshal(data, &recorded) != nil {
		t.Fatalf("got %v, want the recorded figures", err)
	}
	var report strings.Builder
	if !judge(&report, recorded.Figures) || !strings.Contains(report.String(), "goal missed: agent run -- true") {
		t.Fatalf("got\n%s\nwant missed goals, and no regression", &report)
	}
	for i, f := range recorded.Figures {
		slower := slices.Clone(recorded.Figures)
		if slower[i].Value /= 2; f.AtMost {
			slower[i].Value = 2 * f.Value
		}
		if !f.Met() && f.Key != "upload.large" && judge(&report, slower) {
			t.Errorf("got no regression for %s, want one", slower[i])
		}
	}
}
