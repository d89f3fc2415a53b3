package journal

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestPathsBelowAComputedRoot: an edit of a script there runs the items again, and that of another file is named.
func TestPathsBelowAComputedRoot(t *testing.T) {
	const shell, python = `ROOT="$(cd "$(dirname "$0")/.." && pwd)"` + "\n", "ROOT = Path(__file__).resolve().parent.parent\n"
	const ignored, named, rerun = "ignored", "named", "rerun"
	t.Setenv("PATH", "")
	for _, c := range []struct{ script, text, file, want string }{
		{"m.sh", shell + `source "$ROOT/lib/u.sh"`, "../lib/u.sh", rerun},
		{"m.sh", shell + `python3 "${ROOT}"/lib/u.py`, "../lib/u.py", rerun},
		{"m.sh", shell + `cat $ROOT/ref/g.fa`, "../ref/g.fa", named},
		{"m.sh", shell + `cat $ROOT/ref/g_$1.fa`, "../ref/g_1.fa", named},
		{"m.sh", shell + `align $ROOT/idx/g`, "../idx/g.1.bt2", named},
		{"m.sh", `R=$(dirname "$(dirname "$PWD")"); cat "$R/ref/g.fa"`, "../../ref/g.fa", named},
		{"../p/s/m.py", python + `open(ROOT / "config.yaml", "r")`, "../p/config.yaml", named},
		{"../p/s/m.py", `open(Path(__file__).resolve().parent.parent/"config.yaml")`, "../p/config.yaml", named},
		{"m.py", python + `open(f"{ROOT}/ref/g.fa")`, "../ref/g.fa", named},
		{"m.py", python + `open(ROOT + "/g.fa")`, "../g.fa", named},
		{"../p/s/m.py", python + `open(ROOT / "ref" / "g.fa")`, "../ref/g.fa", named},
		{"m.py", python + `open(os.path.join(ROOT, "g.fa"), "r")`, "../g.fa", named},
		{"m.sh", shell + `cat $ROOT/ref/g.fa`, "../ref/other.fa", ignored},
		{"m.sh", shell + `# source $ROOT/lib/u.sh`, "../lib/u.sh", ignored},
		{"m.sh", `source $ROOT/lib/u.sh`, "../lib/u.sh", ignored},
	} {
		f := newFixture(t, "tool", c.script)
		f.write("x/work/a.txt", "a")
		t.Chdir("x/work")
		f.write(c.script, c.text)
		f.write(c.file, "1")
		f.run(All, nil)
		if f.wantResume("", ""); strings.Contains(f.messages, filepath.Base(c.file)) {
			t.Errorf("%q: got %q without an edit", c.text, f.messages)
		}
		f.write(c.file, "22")
		got := ignored
		if ran, _ := f.run(Resume, nil); ran != "" {
			got = rerun
		} else if strings.Contains(f.messages, filepath.Base(c.file)) {
			got = named
		}
		if got != c.want {
			t.Errorf("%q: an edit of %s was %s, want %s", c.text, c.file, got, c.want)
		}
	}
}
