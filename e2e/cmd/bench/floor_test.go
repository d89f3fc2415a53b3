package main

import (
	"strings"
	"testing"
)

// TestFloors: a figure may miss its goal, but not its floor.
func TestFloors(t *testing.T) {
	for _, c := range []struct {
		figure Figure
		want   string
	}{
		{Figure{Value: 5}, ""},
		{Figure{Value: 100, Target: 100}, ""},
		{Figure{Value: 80, Target: 100}, "goal missed"},
		{Figure{Value: 60, Target: 100}, "REGRESSION"},
		{Figure{Value: 60, Target: 100, Key: "local.copy"}, "goal missed"},
		{Figure{Value: 130, Target: 100, AtMost: true}, "goal missed"},
		{Figure{Value: 150, Target: 100, AtMost: true}, "REGRESSION"},
		{Figure{Value: 101, Target: 100, AtMost: true, Key: "rate.peak"}, "REGRESSION"},
	} {
		var report strings.Builder
		passes := judge(&report, []Figure{c.figure})
		if got, _, _ := strings.Cut(report.String(), ":"); got != c.want || passes != (c.want != "REGRESSION") {
			t.Errorf("%+v: got %q and passes=%v, want %q", c.figure, got, passes, c.want)
		}
	}
}
