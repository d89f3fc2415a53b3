package shellscript

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const takesTwo = `sheaf_1="${1}" sheaf_2="${2}"; shift 2; `

var simpleScripts = []string{
	`sort`, `gzip -c a.txt >a.gz`, `x 'a b' "c  d" '' "" e"f"'g' --k=v a:b,c@d%e+f`, "x \\\n a \\\n b\n", "# about\nx a # more\n", `x a;`,
	`x <a >b 2>&1`, `x 2>&1 >>b`, `>b x 0<a 2>c`, `x 2 >b`, `x ""2>b`, `x '\' "'" '"' "é*?[~]{a,b}!#"`, "x \"a\nb\"",
	StrictMode + `x "${SHEAF_VALUE_1}" "$SHEAF_VALUE_2" a"${SHEAF_VALUE_2}-$SHEAF_VALUE_1."b >"${SHEAF_VALUE_1}".gz`,
	takesTwo + `x "${sheaf_2}" <"${sheaf_1}"`,
}

var otherScripts = []string{
	`+`, `-x`,
	``, `>a`, `a=1 x`, `a=1`, `! x`, `x &`, `x | y`, `x; y`, "x\ny", `x && y`, `(x)`, `{ x; }`, `echo a`, `cd a`, `time x`,
	`>a time x`, `[ a ]`, `%1`, `"x"`, `x *`, `x ?`, `x [a]`, `x {a,b}`, `x ~`, `x a=~`, `x a\ b`, `x "a\"b"`, "x a\\\nb",
	"x \"a\\\nb\"", "x a # c \\\n y", `x $'a'`, `x $"a"`, `x $a`, `x "$a"`, `x "$1"`, `x "$@"`, `x "$(y)"`, "x \"`y`\"", `x "$((1))"`,
	`x <(y)`, `x $SHEAF_VALUE_1`, `x "${SHEAF_VALUE_1:-a}"`, `x "${#SHEAF_VALUE_1}"`, `x "$SHEAF_VALUE_1x"`, `"$SHEAF_VALUE_1"`,
	`x "$sheaf_1"`, takesTwo + `x "$sheaf_3"`, `export ` + takesTwo + `x`, `sheaf_1="${2}"; shift 1; x`, `x 3>a`, `x >&2`, `x 1>&1`,
	`x 2>&-`, `x &>a`, `x >|a`, `x <>a`, `x <<<a`, "x <<E\nE", `x {a}>b`, `x >1>a`, "x a\r\n", "x\x00", "x \xff", `x "a`,
}

func TestParseSimple(t *testing.T) {
	for _, script := range slices.Concat(simpleScripts, otherScripts) {
		if got, want := ParseSimple(script) != nil, slices.Contains(simpleScripts, script); got != want {
			t.Errorf("%q: got simple = %t, want %t", script, got, want)
		}
	}
}

// FuzzSimple: bash passes the same words, and creates the same files, for each script that counts as simple.
func FuzzSimple(f *testing.F) {
	for _, script := range slices.Concat(simpleScripts, otherScripts) {
		f.Add(script)
	}
	bash, err := exec.LookPath("bash")
	if err != nil {
		f.Fatal(err)
	}
	arguments, values := []string{"a b", "*"}, map[string]string{"SHEAF_VALUE_1": "$(c) d", "SHEAF_VALUE_2": ""}
	expand := func(word []Piece) (string, bool) {
		return Expand(word, arguments, func(name string) (string, bool) { value, isSet := values[name]; return value, isSet })
	}
	f.Fuzz(func(t *testing.T, script string) {
		s := ParseSimple(script)
		if s == nil || s.Arguments > len(arguments) || len(script) > 200 || strings.Contains(s.Words[0][0].Text, "/") { // bash would run it
			return
		}
		dir, words, files := t.TempDir(), "", []string{}
		for _, word := range s.Words {
			text, isSet := expand(word)
			if words += text + "\x00"; !isSet {
				return
			}
		}
		for _, r := range s.Redirections {
			name, _ := expand(r.File)
			if r.Kind == ToStdout {
				continue
			}
			if name == "" || name[0] == '.' || strings.Contains(name, "/") || slices.ContainsFunc(r.File, func(p Piece) bool {
				_, isSet := expand([]Piece{p})
				return !isSet
			}) {
				return
			}
			files = append(files, filepath.Join(dir, name))
			if r.Kind == Read && os.WriteFile(filepath.Join(dir, name), nil, 0o644) != nil {
				return
			}
		}
		report, err := os.Create(filepath.Join(t.TempDir(), "report"))
		if err != nil {
			t.Fatal(err)
		}
		defer report.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, bash, append([]string{"-o", "pipefail", "-ec", script, "bash"}, arguments...)...)
		cmd.Dir, cmd.ExtraFiles = dir, []*os.File{report}
		cmd.Env = []string{"PATH=/nonexistent", "LANG=C.UTF-8", `BASH_FUNC_command_not_found_handle%%=() { printf '%s\0' "$@" >&3; }`}
		for name, value := range values {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
		out, err := cmd.CombinedOutput()
		got, _ := os.ReadFile(report.Name())
		if err != nil || string(got) != words {
			t.Errorf("%q: got the words %q (%v, %s), want %q", script, got, err, out, words)
		}
		slices.Sort(files)
		if created, _ := filepath.Glob(dir + "/*"); !slices.Equal(created, slices.Compact(files)) {
			t.Errorf("%q: got the files %q, want %q", script, created, files)
		}
	})
}
