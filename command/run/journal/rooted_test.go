package journal

import (
	"os/exec"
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
		{"../t/bin/m.pl", `use lib "$FindBin::Bin/../lib";`, "../t/lib/U.pm", rerun},
		{"../t/bin/m.pl", `use lib "$Bin/../lib";`, "../t/lib/U.pm", rerun},
		{"../t/bin/m.py", `sys.path.append("%s/../lib" % sys.path[0])`, "../t/lib/u.py", rerun},
		{"../t/bin/m.rb", `$:.unshift "#{__dir__}/../lib"`, "../t/lib/u.rb", rerun},
		{"m.pl", `use lib "$ENV{HOME}/perllib";`, "../../home/perllib/U.pm", rerun},
		{"m.rb", `$:.unshift "#{ENV['HOME']}/rb"`, "../../home/rb/u.rb", rerun},
		{"m.sh", shell + `cat $ROOT/ref/g.fa`, "../ref/other.fa", ignored},
		{"m.sh", shell + `# source $ROOT/lib/u.sh`, "../lib/u.sh", ignored},
		{"m.sh", `source $ROOT/lib/u.sh`, "../lib/u.sh", ignored},
	} {
		f := newFixture(t, "tool", c.script)
		f.write("x/work/a.txt", "a")
		home, err := filepath.Abs("home")
		f.check(err)
		t.Setenv("HOME", home)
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

// TestSharedLibraries: a rebuilt library of the user's program runs the items again, wherever the loader finds it.
func TestSharedLibraries(t *testing.T) {
	for name, c := range map[string]struct{ flags, searchPath, command string }{
		"RUNPATH":         {"-Wl,-rpath,$ORIGIN/../lib", "", "../sim/bin/sim"},
		"RPATH":           {"-Wl,--disable-new-dtags,-rpath,$ORIGIN/../lib", "", "../sim/bin/sim"},
		"LD_LIBRARY_PATH": {"-O0", "../sim/lib", "../sim/bin/sim"},
		"from a script":   {"-Wl,-rpath,$ORIGIN/../lib", "", "run.sh"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, c.command)
			f.code.Env = []string{"LD_LIBRARY_PATH=" + c.searchPath}
			f.write("work/a.txt", "a")
			f.write("work/run.sh", "#!/bin/sh\n")
			if t.Chdir("work"); c.command == "run.sh" {
				f.write("run.sh", "../sim/bin/sim")
			}
			compile := func(source, target string, flags ...string) {
				f.write(target, "")
				cmd := exec.CommandContext(t.Context(), "cc", append([]string{"-x", "c", "-", "-o", target}, flags...)...)
				cmd.Stdin = strings.NewReader(source)
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}
			compile("int f() { return 1; }", "../sim/lib/libf.so", "-shared")
			compile("int f(); int main() { return f(); }", "../sim/bin/sim", "-L../sim/lib", "-lf", c.flags)
			f.run(All, nil)
			f.wantResume("", "")
			compile("int f() { return 2; }", "../sim/lib/libf.so", "-shared")
			f.wantResume("a.txt ", "libf.so")
		})
	}
}
