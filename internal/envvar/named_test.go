package envvar

import (
	"slices"
	"testing"
)

func TestRead(t *testing.T) {
	for _, script := range []string{`os.environ["A"]`, `os.environ.get('A', 1)`, `os.getenv("A")`, `Sys.getenv("A")`, `$ENV{A}`, `ENV["A"]`,
		`process.env.A`, `const {A = "b"} = process.env`,
		`ENVIRON["A"]`, `printenv A`, "# getenv('B')\nenv::var(\"A\"); $B"} {
		if got := Read(script, false); !slices.Equal(got, []string{"A"}) {
			t.Errorf("%s: got %q, want A", script, got)
		}
	}
}

func TestIsAssigned(t *testing.T) {
	for script, want := range map[string]bool{`A=1; echo $A`: true, `for A in 1`: true, `read -r x A`: true, `os.environ["A"] = "1"`: true,
		`A=${A:-1}`: false, `echo A=$A`: false, `BA=1`: false, "# A=1 ./run": false, `os.environ["A"] == "1"`: false,
		`[ -z "$A" ] && A=1`: false, `: ${A:=1}; A=$((2))`: false, `A=1; [ -n "$A" ]`: true, `const { A=1 } = process.env`: false,
		`if "A" not in os.environ: os.environ["A"] = "1"`: false} {
		if got := IsAssigned(script, "A"); got != want {
			t.Errorf("%s: got %v, want %v", script, got, want)
		}
	}
}
