package command

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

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
		// Texts of other languages stay.
		{eachFile, `{"a": {"b": 1}}`, `{"a": {"b": 1}}`},
		{eachFile, `{print $1} ${HOME} ${} $${} {`, `{print $1} $${HOME} $${} $$${} {`},
		{twoColumns, "${name} {a,b}", "$${name} {a,b}"},
		{files, "{} {/}", "{} {/}"},
		{nil, "{} ${x}", "{} $${x}"},
	} {
		p := newPlaceholders(tt.split)
		got := p.text(tt.text)
		if got != tt.want {
			t.Errorf("%q becomes %q, want %q", tt.text, got, tt.want)
		}
		if _, err := sheaf.Expand(got, func(string) (string, bool) { return "", true }); err != nil {
			t.Errorf("%q becomes a wrong template: %v", tt.text, err)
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
			t.Errorf("%s becomes %s, want %s", tt.command, got, tt.want)
		}
	}
	if got := newPlaceholders(eachFile).command([]string{"wc"}, false); len(got) != 1 {
		t.Errorf("a container's command becomes %v", got)
	}
}

func TestSweepFlag(t *testing.T) {
	q := quickJob{exec: true, items: itemFlags{sweeps: []string{"lr=0.10,1e-3", `city="New York, NY",Paris`, "seed=1..3"}}}
	job, err := q.job([]string{"train", "--lr", "{lr}"}, &pflag.FlagSet{})
	if err != nil {
		t.Fatal(err)
	}
	want := []sheaf.Parameter{{Name: "lr", Values: []string{"0.10", "1e-3"}}, {Name: "city", Values: []string{"New York, NY", "Paris"}},
		{Name: "seed", Values: []string{"1..3"}}}
	if !slices.EqualFunc(job.Split.Sweep, want, func(a, b sheaf.Parameter) bool {
		return a.Name == b.Name && slices.Equal(a.Values, b.Values)
	}) {
		t.Errorf("the sweep is %q", job.Split.Sweep)
	}
	for _, wrong := range []string{"lr", "=1", "lr=", "lr=1\n2", "lr=0.1..0.5", "lr=1..99999999"} {
		q := quickJob{exec: true, items: itemFlags{sweeps: []string{wrong}}}
		if _, err := q.job([]string{"train"}, &pflag.FlagSet{}); err == nil {
			t.Errorf("-sweep %q is accepted", wrong)
		}
	}
	twice := itemFlags{sweeps: []string{"x=1", "x=2"}}
	if _, err := twice.parameters(); err == nil {
		t.Error("a parameter may be given twice")
	}
}
