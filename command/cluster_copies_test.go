package command

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

func TestPrintCopies(t *testing.T) {
	lost := sheaf.Losses{Runs: 3, Named: []sheaf.RunName{{ID: "a-1", Namespace: "default"}, {ID: "b-2", Namespace: "red"}}}
	const lostText = "copies: none for 3 runs: a-1, b-2 (namespace red), 1 more\n" +
		"  start the clients that are down, or make the outputs again: agent job retry -lost RUN"
	single := []sheaf.SingleCopies{{Outputs: 2, Reason: "c is full"}}
	for _, c := range []struct {
		report sheaf.CopyReport
		want   string
	}{
		{sheaf.CopyReport{}, ""},
		{sheaf.CopyReport{IsActive: true}, "copies: 2 of every result and upload"},
		{sheaf.CopyReport{IsActive: true, Lost: lost}, lostText},
		{sheaf.CopyReport{Lost: lost}, lostText},
		{sheaf.CopyReport{IsActive: true, Lost: lost, Runs: 1, Reasons: single},
			lostText + "\n\n1 run and 0 uploads have only one copy\ncopies: 1 for 2 outputs: c is full"},
		{sheaf.CopyReport{IsActive: true, Lost: sheaf.Losses{Uploads: 1}},
			"copies: none for 1 upload\n  start the clients that are down, or submit the jobs again"},
	} {
		var out strings.Builder
		printCopies(&output.UI{Stdout: &out}, c.report)
		if got := strings.TrimSpace(out.String()); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
