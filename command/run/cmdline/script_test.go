package cmdline

import (
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// fragment is a script and what it prints. In want, V is the value, and the text between « and » is repeated for each item of a batch.
type fragment struct {
	script, want string
	bash         bool
}

var fragments = []fragment{
	{script: `printf '<%s>' {}`, want: "«<V>»"},
	{script: `printf '<%s>' "{}" '{}' a{}b`, want: "«<V>»«<V>»«<aVb>»"},
	{script: `printf '<%s>' "a \"{}\" \\{}"'{} "' \{}`, want: `«<a "V" \VV ">»«<V>»`},
	{script: `printf '<%s>' "\{}" '\{}'`, want: `«<\V>»«<\V>»`},
	{script: `for f in {}; do printf '<%s>' "$f"; done`, want: "«<V>»"},
	{script: `set -- x; f() { printf '<%s>' "$1" {}; }; IFS=a; f y`, want: "<y>«<V>»"},
	{script: "printf '<%s>' {} # it's {}\n", want: "«<V>»"},
	{script: "printf '<%s>' \\\n a\\\n{}", want: "«<aV>»"},
	{script: `printf '<%s>' $(( {#} * 0 + 7 )) {}`, want: "<7>«<V>»"},
	{script: `x=1; printf '<%s>' $x{} "$x{}"`, want: "<1V><1V>"},
	{script: `x={}; export y={}; printf '<%s>' "$x" "$y"`, want: "<V><V>"},
	{script: `printf '<%s>' ${none:-{}} "${none:-a{}}" "${none:-"{}"}"`, want: "<V><aV><V>"},
	{script: `x=a{}; printf '<%s>' "${x%{}}"`, want: "<a>"},
	{script: `case {} in {}) printf same;; *) printf different;; esac`, want: "same"},
	{script: "x=1; cat <<E\n{} '{}' \"{}\" \\{} $x{}\nE\n", want: `V 'V' "V" \V 1V` + "\n"},
	{script: "cat <<-'E'\n\t$x `{}` \\{} \\\n\tE\n", want: "$x `V` \\V \\\n"},
	{script: "cat <<E\n$(printf '<%s>' {})\nE\n", want: "«<V>»\n"},
	{script: `printf '<%s>' $'\t{}\t\{}'`, want: "<\tV\t\\V>", bash: true},
	{script: `a=(x {}); printf '<%s>' "${a[@]}"`, want: "<x>«<V>»", bash: true},
	{script: `cat <<< {}; cat <(printf '<%s>' {})`, want: "V\n<V>", bash: true},
	{script: `[[ {} == {} && a{} =~ ^a{}$ && {#} -gt 0 ]] && printf same`, want: "same", bash: true},
	{script: `x=a; printf '<%s>' "${x/a/{}}" {x,y}{}`, want: "<V><xV><yV>", bash: true},
	{script: `f() { printf '<%s>' {}; }; export -f f; bash -c f`, want: "<V>", bash: true},
}

var doubleQuote = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace

// surround puts a script into a random construct that does not change what it prints.
func surround(t *rapid.T, script, shell string) string {
	quoted := rapid.SampledFrom([]string{shellscript.SingleQuote(script), `"` + doubleQuote(script) + `"`}).Draw(t, "quotes")
	choices := []string{
		"(\n" + script + "\n)",
		"x=$(\n" + script + "\nprintf .); printf %s \"${x%.}\"",
		shell + " -c " + quoted,
		"env -i " + shell + " -ec " + quoted + ` name "a b"`,
		"find . -maxdepth 0 -exec " + shell + " -c " + quoted + ` \;`,
	}
	if !strings.Contains(script, "trap") && !strings.Contains(script, "export -f") {
		choices = append(choices, "(trap "+quoted+" EXIT)")
	}
	if !strings.ContainsAny(script, "\\`") && !strings.Contains(script, " -c ") && !strings.Contains(script, " -ec ") &&
		!strings.Contains(script, "trap") {
		choices = append(choices, "x=\"`\n"+script+"\nprintf .`\"; printf %s \"${x%.}\"")
	}
	return rapid.SampledFrom(choices).Draw(t, "construct")
}

var awkward = rapid.Map(rapid.SliceOfN(rapid.SampledFrom([]string{
	"a", "7", " ", "'", `"`, `\`, "\n", "\t", "-", "-n", "*", "?", "[a]", "~", "#", "!", "&", ";", "|", "=", ",", "%s",
	"{", "}", "{.}", "$x", "${x}",
	"$(touch code)", "`touch code`", "; touch code;", "a[$(touch code)]", "\nE\n", ">code", "é", "\xff", "\x81", "\x01", "\x1b",
}), 0, 4), func(s []string) string { return strings.Join(s, "") })

// Whatever surrounds a placeholder, real shells see each item as one word and never as code. The rendered command does the same.
func TestScriptsInRealShells(t *testing.T) {
	inTree(t, "a")
	outer := t
	rapid.Check(t, func(t *rapid.T) {
		f, shell := rapid.SampledFrom(fragments).Draw(t, "fragment"), rapid.SampledFrom([]string{"bash", "dash"}).Draw(t, "shell")
		if f.bash {
			shell = "bash"
		}
		o := items.Options{Rows: &rows.Table{Rows: &sheaf.Rows{Columns: []string{"1"}}}, BatchSize: 1}
		if strings.Contains(f.want, "«") {
			o.BatchSize = rapid.SampledFrom([]int{1, 2, 12}).Draw(t, "batch")
		}
		for _, v := range rapid.SliceOfN(awkward, 1, o.BatchSize).Draw(t, "values") {
			o.Rows.Rows.Values = append(o.Rows.Rows.Values, []string{v})
		}
		want := ""
		for i, piece := range strings.Split(strings.ReplaceAll(f.want, "»", "«"), "«") {
			for _, row := range o.Rows.Rows.Values[:1+i%2*(len(o.Rows.Rows.Values)-1)] {
				want += strings.ReplaceAll(piece, "V", row[0])
			}
		}
		script := f.script
		for range rapid.IntRange(0, 2).Draw(t, "depth") {
			script = surround(t, script, shell)
		}
		args := []string{shell, "-c", script}
		if rapid.Bool().Draw(t, "arguments") {
			args = []string{"env", shell, "-e", "-c", `printf %s "$0$1" $#; ` + script, "name", "x", "{}"}
			want = "namex" + strconv.Itoa(1+len(o.Rows.Rows.Values)) + want
		}
		cmd, err := parse(outer, o, args...)
		if strings.Contains(script, "find . ") && slices.ContainsFunc(o.Rows.Rows.Values, func(row []string) bool {
			return row[0] == ";" || strings.Contains(row[0], "{}")
		}) {
			if err == nil || !strings.Contains(err.Error(), "after -exec") {
				t.Fatalf("%q: got %v, want an error about find", script, err)
			}
			return
		}
		if err != nil {
			t.Fatalf("%q: %v", script, err)
		}
		plan := cmd.Plan(nil)
		for _, argv := range [][]string{tasks(t, cmd, plan)[0], {"dash", "-c", cmd.Render(plan, 0)}} {
			if got, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput(); err != nil || string(got) != want {
				t.Fatalf("%q: got %q, %v, want %q", argv, got, err, want)
			}
			if err := os.Remove("code"); err == nil {
				t.Fatalf("%q ran an item as code", argv)
			}
		}
	})
}

// TestValuesAfterExec: find took an item for the end of its command, and replaced the braces in another.
func TestValuesAfterExec(t *testing.T) {
	for value, rejected := range map[string]bool{";": true, "+": true, "a{}b": true, "a;": false} {
		for _, args := range [][]string{
			{`find . -exec sh -c 'echo {}' \;`}, {`find . -execdir echo "{}" \;`},
			{"find", ".", "-exec", "sh", "-c", "echo {}", ";"}, {"find", ".", "-ok", "echo", "{}", ";"},
		} {
			if _, err := parse(t, table("1", "a", value), args...); (err != nil) != rejected {
				t.Errorf("%q with %q: got %v, want an error: %t", args, value, err, rejected)
			}
		}
		if _, err := parse(t, table("1", "a", value), `v={} find . -exec sh -c 'echo "$v"' \;`); err != nil {
			t.Errorf("%q in a variable: got %v, want no error", value, err)
		}
	}
}

// FuzzScript checks that any script is rejected, or rewritten to a valid one without markers.
func FuzzScript(f *testing.F) {
	for _, fragment := range fragments {
		f.Add(fragment.script, false)
		f.Add("sh -c "+shellscript.SingleQuote(fragment.script), true)
	}
	f.Fuzz(func(t *testing.T, script string, batch bool) {
		o := table("1", "1", "2")
		if batch {
			o.BatchSize = 2
		}
		cmd, err := parse(t, o, "bash", "-c", script)
		if err != nil || cmd.script == nil {
			return
		}
		cmd.Render(cmd.Plan(nil), 0)
		got := cmd.args[2].String()
		if _, err := shellscript.Parse(got); err != nil || strings.Contains(got, "\uFDD0") {
			t.Errorf("%q: got %q, %v, want a valid script", script, got, err)
		}
	})
}
