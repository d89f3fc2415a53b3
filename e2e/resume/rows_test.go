package resume

import (
	"strings"
	"testing"
)

// TestRowFileEditedDuringItsTask: the result stayed stale without a note. A column of outputs gets none.
func TestRowFileEditedDuringItsTask(t *testing.T) {
	t.Parallel()
	p := newProject(t, map[string]string{"a.txt": "old\n", "b.txt": "b\n", "r.csv": "f,result\na.txt,a.res\nb.txt,b.res\n",
		"step": `cat "$1" >"$2"; [ "$1" != a.txt ] || echo new >"$1"`})
	got := p.mustRun(`"$0" run -rows r.csv -- sh step {f} {result}`)
	if want := `touch them and use -resume: "a.txt"` + "\n"; !strings.Contains(got.Stderr, want) {
		t.Errorf("got %q, want %q", got.Stderr, want)
	}
}
