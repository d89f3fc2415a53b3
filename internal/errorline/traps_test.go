package errorline

import (
	"strings"
	"testing"
)

// TestTraps: failures of different causes were one group if a trap printed the last line.
func TestTraps(t *testing.T) {
	for _, c := range []struct{ script, stderr, want string }{
		{`trap 'echo cleaning up >&2' EXIT`, "start\ndisk full\ncleaning up\n", "disk full; cleaning up"},
		{`trap "echo 'failed at' $LINENO >&2" ERR`, "no such file\nfailed at 3\n", "no such file; failed at 3"},
		{`end() { printf 'took %d s\n' 3; echo -e "bye"; end; }; trap end EXIT`, "bad\n\ntook 3 s\nbye\n", "bad; took 3 s; bye"},
		{`trap 'echo cleaning up >&2' EXIT`, "cleaning up\n", "cleaning up"},
		{`trap 'rm -f tmp' EXIT; echo bad sample >&2`, "start\nbad sample\n", "bad sample"},
		{`trap 'echo $x' EXIT`, "start\nbad\n", "bad"},
		{`trap 'echo "E: $BASH_COMMAND failed"' ERR`, "start\nE: no index\nE: ls failed\n", "E: no index; E: ls failed"},
		{`psql -f a.sql`, "BEGIN\nERROR:  no table \"t\"\nLINE 1: select * from t\n                      ^\n",
			`ERROR:  no table "t"; LINE 1: select * from t`},
		{`trap 'echo bye >&2' EXIT`, "a.c:1:5: error: no x\n    1 | f(x);\n      |   ^~\nbye\n", "a.c:1:5: error: no x; 1 | f(x);; bye"},
		{`true`, "Error: no x\n  f(x)\n    ^\n", "Error: no x"},
		{`true`, "bad x\n    ^", "bad x"},
		{`true`, "start\nbad ^\n", "bad ^"},
		{`true`, "^\n", "^"},
		{`def trap (:`, "start\nbad\n", "bad"},
		{"# trap \n" + strings.Repeat("(", 1<<20), "start\nbad\n", "bad"},
	} {
		if got := Find(FindTraps([]string{c.script}).Join(c.stderr)); got != c.want {
			t.Errorf("%.80s: got %q, want %q", c.script, got, c.want)
		}
	}
}
