package flagjob

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

var (
	eachFile   = &sheaf.Split{Glob: "/**", Each: true}
	eachGroup  = &sheaf.Split{Glob: "/**", Each: true, GroupBy: "(.)"}
	oneValue   = &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"1"}}}
	twoColumns = &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"name", "temp (C)"}}}
	twoValues  = &sheaf.Split{Sweep: []sheaf.Parameter{{Name: "lr", Values: []string{"1"}}, {Name: "seed", Values: []string{"1"}}}}
	files      = &sheaf.Split{Glob: "/**"}
)

func TestPlaceholders(t *testing.T) {
	for _, tt := range []struct {
		split *sheaf.Split
		text  string
		want  string
	}{
		{eachFile, "{}", "${item.path}"},
		{eachFile, "{.}.png", "${item.stem}.png"},
		{eachFile, "{//}/small-{/} {/.} {#}", "${item.dir}/small-${item.name} ${item.name_stem} ${item.number}"},
		{eachFile, "{key}", "{key}"},
		{eachGroup, "{key}", "${item.key}"},
		{oneValue, "x={} {1} {.}", "x=${row.1} ${row.1} ${item.stem}"},
		{twoColumns, "{name}-{temp (C)}-{2}-{3}", "${row.name}-${row.temp (C)}-${row.temp (C)}-{3}"},
		{twoColumns, "{} {/}", "${row.name} ${row.temp (C)} {/}"},
		{twoValues, "--lr={lr}{seed}", "--lr=${row.lr}${row.seed}"},
		// Braces of other languages are not replaced.
		{eachFile, `{"a": {"b": 1}}`, `{"a": {"b": 1}}`},
		{eachFile, `{print $1} ${HOME} ${} $${} {`, `{print $1} $${HOME} $${} $$${} {`},
		{twoColumns, "${name} {a,b}", "$${name} {a,b}"},
		{files, "{} {/}", "{} {/}"},
		{nil, "{} ${x}", "{} $${x}"},
	} {
		p := newPlaceholders(tt.split)
		got := p.template(tt.text)
		if got != tt.want {
			t.Errorf("%q: got %q, want %q", tt.text, got, tt.want)
		}
		if _, err := sheaf.Expand(got, func(string) (string, bool) { return "", true }); err != nil {
			t.Errorf("%q: got %v, want a valid template", tt.text, err)
		}
	}
}

// TestCommandGetsItem: a program without placeholders gets the partition's values as its last arguments.
func TestCommandGetsItem(t *testing.T) {
	for _, tt := range []struct {
		split         *sheaf.Split
		command, want string
	}{
		{eachFile, "wc -l", "wc -l ${item.path}"},
		{eachFile, "wc {/}", "wc ${item.name}"},
		{twoValues, "train", "train ${row.lr} ${row.seed}"},
		{twoValues, "train {seeed}", "train {seeed}"},
		{twoValues, "train {} x{}", "train ${row.lr} ${row.seed} x${row.lr} ${row.seed}"},
		{files, "wc -l", "wc -l"},
		{nil, "wc {}", "wc {}"},
	} {
		if got := strings.Trim(fmt.Sprint(newPlaceholders(tt.split).command(strings.Fields(tt.command), true)), "[]"); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.command, got, tt.want)
		}
	}
	if got := newPlaceholders(eachFile).command([]string{"wc"}, false); len(got) != 1 {
		t.Errorf("a container's command: got %v, want it unchanged", got)
	}
}
