package cmdline

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/sheaf"
)

func TestOptionsInOneValue(t *testing.T) {
	inTree(t, "-a 1")
	rows := table("name,extra", "a,-v", "b,-q 30")
	for _, tt := range []struct {
		items items.Options
		args  string
		want  int
	}{
		{rows, "tool|{extra}|{extra}", 1},
		{rows, "tool", 1},
		{rows, "tool {extra}", 1},
		{rows, "tool {}", 1},
		{table("name,extra", "a,", "b,-v"), "tool|{extra}", 1},
		{items.Options{Sweep: []sheaf.Parameter{{Name: "o", Values: []string{"-b 2"}}}}, "tool|{o}", 1},
		{items.Options{Stdin: strings.NewReader("-b 2\n")}, "tool", 1},
		{items.Options{Args: []string{"*"}}, "tool|{/}", 0},
		{rows, `tool "{extra}" {name}`, 0},
		{rows, "x={extra}; tool $x", 0},
		{rows, "sh|-c|tool $1|sh|{extra}", 0},
		{rows, "echo|{extra}", 0},
	} {
		c, err := parse(t, tt.items, strings.Split(tt.args, "|")...)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Warnings(); len(got) != tt.want {
			t.Errorf("%s: got %q, want %d warnings", tt.args, got, tt.want)
		}
	}
}
