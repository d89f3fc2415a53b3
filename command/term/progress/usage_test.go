package progress

import (
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

func TestUsageHints(t *testing.T) {
	for _, tc := range []struct {
		usage     sheaf.Usage
		flags     bool
		run, want string // "" for no hint
	}{
		{sheaf.Usage{Memory: 128 << 20, PeakMem: 2 << 20}, false, "r", ""},
		{sheaf.Usage{PeakMem: 2 << 30}, false, "r", ""},
		{sheaf.Usage{Memory: 8 << 30}, false, "r", ""},
		{sheaf.Usage{Memory: 8 << 30, PeakMem: 300 << 20}, false, "r", `resources { memory = "512MiB" }`},
		{sheaf.Usage{Memory: 8 << 30, PeakMem: 300 << 20}, true, "r", "-memory 512MiB"},
		{sheaf.Usage{Memory: 1 << 30, PeakMem: 1000 << 20}, true, "r", "-memory 2GiB"},
		{sheaf.Usage{Memory: 64 << 20, PeakMem: 153 << 20}, true, "r", "-memory 256MiB"},
		{sheaf.Usage{Memory: 1 << 30, PeakMem: 600 << 20, MemoryChanged: true}, true, "r", "-memory 1GiB"},
		{sheaf.Usage{Memory: 1 << 30, Killed: 1}, false, "r", "agent job retry r -memory 2GiB"},
		{sheaf.Usage{Memory: 1 << 30, Killed: 1}, false, "r", `retry { max_memory = "8GiB" }`},
		{sheaf.Usage{Memory: 1 << 30, Killed: 1}, true, "", "-max-memory 8GiB"},
		{sheaf.Usage{Cores: 8, Partitions: 1, CPUMs: 9000, DurationMs: 10000}, false, "r", "resources { cores = 1 }"},
		{sheaf.Usage{Cores: 1, Partitions: 1, CPUMs: 40000, DurationMs: 10000}, true, "r", "-cores 4"},
		{sheaf.Usage{Cores: 8, Partitions: 1, CPUMs: 9, DurationMs: 10}, true, "r", ""},
	} {
		s := sheaf.RunSummary{RunStub: sheaf.RunStub{Status: sheaf.RunSucceeded}, Usage: &tc.usage}
		got := strings.Join(usageHints(&output.UI{HasFlags: tc.flags}, s, tc.run), "\n")
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%+v: got %q, want %q", tc.usage, got, tc.want)
		}
	}
}

func TestPeakOfEarlierAttempt(t *testing.T) {
	s := sheaf.RunSummary{Usage: &sheaf.Usage{PeakMem: 512 << 10}}
	s.Totals = &sheaf.UsageTotals{PeakMem: 90 << 20}
	var got strings.Builder
	printUsage(&got, s)
	if want := "peak memory 90 MiB (the highest of any attempt)"; !strings.Contains(got.String(), want) {
		t.Errorf("got %q, want %q", got.String(), want)
	}
}

func TestOutcomeAndListsAgreeOnTime(t *testing.T) {
	at := func(ms int64) *time.Time { return new(time.UnixMilli(ms)) }
	for generation, want := range map[int]string{1: "223ms", 2: "223ms (retried)"} {
		run := sheaf.RunStub{Generation: generation, Submitted: *at(0), Started: at(9), Ended: at(232), Totals: &sheaf.UsageTotals{}}
		if got := output.Took(run, *at(999)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		var b strings.Builder
		PrintOutcome(&output.UI{}, &b, sheaf.RunSummary{RunStub: run}, "")
		if got := b.String(); !strings.Contains(got, " in 223ms:") || strings.Contains(got, "wait for a retry") != (generation > 1) {
			t.Errorf("generation %d: got %q, want 223ms, and a note only after a retry", generation, got)
		}
	}
}
