package cmdline

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

func table(columns string, lines ...string) items.Options {
	t := &sheaf.Rows{Columns: strings.Split(columns, ",")}
	for _, row := range lines {
		t.Values = append(t.Values, strings.Split(row, ","))
	}
	return items.Options{Rows: &rows.Table{Rows: t}}
}

func parse(t *testing.T, o items.Options, args ...string) (*Command, error) {
	t.Helper()
	list, err := items.Read(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return Parse(args, list, Options{})
}

// tasks returns the arguments of each partition, as a client expands them.
func tasks(t failer, c *Command, plan *items.Plan) (all [][]string) {
	t.Helper()
	split, err := c.Split(plan, func(int) string { return "tmp" })
	if err != nil {
		t.Fatalf("split: %v", err)
	}
	var partitions [][][]string
	previous := ""
	for row := range split.Rows.All() {
		if key := row[len(row)-1]; split.GroupBy == "" || key != previous {
			partitions, previous = append(partitions, nil), key
		}
		partitions[len(partitions)-1] = append(partitions[len(partitions)-1], row)
	}
	for _, rows := range partitions {
		var argv []string
		for _, template := range c.Argv() {
			for i, repeated := 0, true; i < len(rows) && repeated; i++ {
				repeated = false
				arg, err := sheaf.Expand(template, func(name string) (string, bool) {
					for k, column := range split.Rows.Columns {
						if name == sheaf.RowReference(column) {
							repeated = true
							return rows[i][k], true
						} else if name == sheaf.FirstReference(column) {
							return rows[0][k], true
						}
					}
					return "", false
				})
				if err != nil {
					t.Fatalf("expand %q: %v", template, err)
				}
				argv = append(argv, arg)
			}
		}
		all = append(all, argv)
	}
	return all
}

func inTree(t *testing.T, files ...string) {
	t.Chdir(t.TempDir())
	for _, name := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
}

func TestArguments(t *testing.T) {
	inTree(t, "d/a.tar.gz", "d/e/b.txt", "-x.c", "r/s_1.fq", "r/s_2.fq", "my tool")
	one, all := items.Options{Args: []string{"d/*.gz"}}, []string{"d/**"}
	for _, c := range []struct {
		items items.Options
		args  string // separated by |
		want  string // partitions are separated by newlines
	}{
		{one, "p|{}|{/}|{//}|{.}|{/.}|{#}|{1/.}", "p|d/a.tar.gz|a.tar.gz|d|d/a.tar|a.tar|1|a.tar"},
		{one, "p|-v", "p|-v|d/a.tar.gz"},
		{one, "p|{{}}|{{/.}}|{{{.}}}|{{.Name}}|{print $1}|${}|a{2}|{key}|{01}|\xff{/}",
			"p|{}|{/.}|{{.}}|{{.Name}}|{print $1}|${}|a{2}|{key}|{01}|\xffa.tar.gz"},
		{one, "./my tool", "./my tool|d/a.tar.gz"},
		{one, `sh|-c|cat "$1"`, `sh|-c|cat "$1"|sh|d/a.tar.gz`},
		{one, "sh|-c|cat $0", "sh|-c|cat $0|d/a.tar.gz"},
		{one, "grep|bash|-c|{.}", "grep|bash|-c|d/a.tar"},
		{items.Options{Args: []string{"*.c"}}, "p|{}|{.}", "p|./-x.c|./-x"},
		{items.Options{}, "find|-exec|p|{}|{#}|;", "find|-exec|p|{}|{#}|;"},
		{items.Options{}, "a > b", "bash|-o|pipefail|-ec|a > b"},
		{table("1", "a > b"), "{}", "bash|-o|pipefail|-ec|a > b"},
		{table("1", "a; b"), "sh|-c|{}", "sh|-c|a; b"},
		{table("id,sample", "7,x/y.fq"), "p|{}|={}|{sample.}|{2/.}|a{{end}}| {3}|[ab]{3}",
			"p|7|x/y.fq|=7 x/y.fq|x/y|y|a{end}| {3}|[ab]{3}"},
		{items.Options{Args: all, OutDir: "o"}, "p|{out}|{out.}.x|{out//}|{out/}",
			"p|tmp/a.tar.gz|tmp/a.tar.x|tmp|a.tar.gz\np|tmp/e/b.txt|tmp/e/b.x|tmp/e|b.txt"},
		{items.Options{Args: []string{"r/*"}, OutDir: "o"}, "p|{out//}/l|{out//}/l/{/}", "p|tmp/l|tmp/l/s_1.fq\np|tmp/l|tmp/l/s_2.fq"},
		{items.Options{Args: all, BatchSize: 2, OutDir: "o"}, "p|-i={}|{out}|{#}", "p|-i=d/a.tar.gz|-i=d/e/b.txt|tmp|1"},
		{items.Options{Args: all, BatchSize: 2, OutDir: "o"}, "p|{out}/all|{out}.npy", "p|tmp/1/all|tmp/1.npy"},
		{items.Options{Args: []string{"r/*"}, GroupBy: "(.*)_", OutDir: "o"}, "p|{key/}|{}|{out}", "p|s|r/s_1.fq|r/s_2.fq|tmp/r%2Fs"},
	} {
		cmd, err := parse(t, c.items, strings.Split(c.args, "|")...)
		if err != nil {
			t.Errorf("%q: %v", c.args, err)
			continue
		}
		var got []string
		for _, argv := range tasks(t, cmd, cmd.Plan(nil)) {
			got = append(got, strings.Join(argv, "|"))
		}
		if strings.Join(got, "\n") != c.want {
			t.Errorf("%q: got %q, want %q", c.args, got, c.want)
		}
	}
}

func TestRejected(t *testing.T) {
	inTree(t, "d/a.jpg", "d/a.png", "e/a.jpg", "o/a.jpg")
	files, batch := items.Options{Args: []string{"d/*"}}, items.Options{Args: []string{"d/*"}, BatchSize: 2}
	out := func(args ...string) items.Options { return items.Options{Args: args, OutDir: "o"} }
	outColumn := table("out", "1")
	outColumn.OutDir = "o"
	for _, c := range []struct {
		items         items.Options
		command, want string
	}{
		{files, "p {out}", "{out} needs -o"},
		{out("d/*"), "p {}", "-o needs {out}"},
		{outColumn, "p {out}", `column named "out"`},
		{out("d/*"), "p {} > {out.}.txt", `"d/a.jpg" and "d/a.png" would both write "o/a.txt"`},
		{out("d/*"), `p {} "{out.}.txt"`, `would both write "o/a.txt"`},
		{out("d/*"), "p {} >> {out//}/all.log", "name its real path without {out}, or print to stdout"},
		{out("d/*"), "p {} > {out//}/{/.}.txt", "keeps the whole name"},
		{out("d/*.jpg", "e/*.jpg"), "p {out}", "write one glob"},
		{out("d/*.jpg", "o/a.jpg"), "p {out}", `would replace the item "o/a.jpg"`},
		{table("sample,n", "a,1"), "p {smaple/}", "did you mean {sample/}?"},
		{table("0.1,1", "0.2,2"), "p {1}", "{1} is ambiguous"},
		{files, "cp {1} {2}", "{2} has no value"},
		{files, `cat {} >"o/{2/.}.txt"`, "{2/.} has no value"},
		{table("a,b", "1,2"), `echo "{a} {3}"`, "only 2 columns"},
		{table("a,b", "1,2"), "p {a} '{seed}'", "unknown placeholder {seed}"},
		{files, "a; b;", "cannot be appended"},
		{files, "a # b", "cannot be appended"},
		{files, "echo '{}", "cannot parse the script"},
		{files, "echo $(( {} + 1 ))", `"d/a.jpg" is not an integer`},
		{files, "[[ {} -gt 1 ]]", "not an integer"},
		{files, "echo ${a[{}]}", "not an integer"},
		{files, "echo ${a:{}}", "not an integer"},
		{files, "declare -i n={}", "not an integer"},
		{files, "declare -a n={}", "where declare evaluates it"},
		{files, "export {}", "where export evaluates it"},
		{files, "command eval cat {}", "run the item as code"},
		{files, "printf -v {} x", "name of a variable"},
		{files, "[[ -v {} ]]", "name of a variable"},
		{files, "echo >&{}", "after >&"},
		{files, "echo {1..{#}}", "seq 1 {#}"},
		{files, "sh <<E\ncat {}\nE", "input of a shell"},
		{files, `sh -c "cat {} > $x"`, "single quotes"},
		{files, "su me -c 'cat {}'", "run the item as code"},
		{files, "ls | xargs sh -c 'cat {}'", "xargs adds arguments"},
		{files, "cat <<{}\nx\n{}", "{}"},
		{files, "echo @({}|b)", "assign it to a variable"},
		{batch, "cat > {}", "takes only one"},
		{batch, "cat $dir/{}", "takes only one"},
		{batch, "{}", "the program takes only one"},
	} {
		if _, err := parse(t, c.items, c.command); err == nil || !strings.Contains(phrase.WithHint(err), c.want) {
			t.Errorf("%q: got %v, want an error with %q", c.command, err, c.want)
		}
	}
}

func TestRender(t *testing.T) {
	inTree(t, "p/scan 3.pdf", "r/s_1.fq", "r/s_2.fq")
	pdf := items.Options{Args: []string{"p/*"}}
	for _, c := range []struct {
		items items.Options
		args  []string
		want  string
	}{
		{pdf, []string{"pdftotext"}, "pdftotext 'p/scan 3.pdf'"},
		{pdf, []string{"wc -l < {}"}, `bash -o pipefail -ec "wc -l < 'p/scan 3.pdf'"`},
		{table("1", "a\xff\x1b"), []string{"p"}, `p a"$(printf '\377\033')"`},
		{items.Options{Args: []string{"r/*"}, GroupBy: "([^/]*)_", OutDir: "bams"}, []string{"map {} | sort -o {out}.bam"},
			"mkdir -p bams && bash -o pipefail -ec 'map r/s_1.fq r/s_2.fq | sort -o bams/s.bam'"},
		{items.Options{Sweep: []sheaf.Parameter{{Name: "C", Values: []string{"0.1"}}}, OutDir: "runs"}, []string{"p", "{C}", "{out}/"},
			"mkdir -p runs/C=0.1 && p 0.1 runs/C=0.1/"},
	} {
		cmd, err := parse(t, c.items, c.args...)
		if err != nil {
			t.Fatal(err)
		}
		if got := cmd.Render(cmd.Plan(nil), 0); got != c.want {
			t.Errorf("%q: got %s, want %s", c.args, got, c.want)
		}
	}
}

// A batch is as large as the kernel allows, and no larger.
func TestArgumentLimit(t *testing.T) {
	o := table("1")
	o.BatchSize = 1 << 20
	for i := range 3000 {
		o.Rows.Rows.Values = append(o.Rows.Rows.Values, []string{strconv.Itoa(i) + strings.Repeat("x", 1000)})
	}
	for _, args := range [][]string{{"true", "{}"}, {"env true {} {} {}"}, {"sh", "-c", "env true {} a{}"}} {
		cmd, err := parse(t, o, args...)
		if err != nil {
			t.Fatal(err)
		}
		plan := cmd.Plan(nil)
		if size := len(plan.Items(0)) * 1000; plan.Len() < 2 || size < argumentLimit()/5 {
			t.Errorf("%q: got %d batches of %d bytes, want several near the limit", args, plan.Len(), size)
		}
		argv := tasks(t, cmd, plan)[0]
		if out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput(); err != nil {
			t.Errorf("%q: %v: %.200s", args, err, out)
		}
	}
}

// A resumed run gives an item the same number, and never the number of a finished batch to other items.
func TestNumbersSurviveFiltering(t *testing.T) {
	for size, want := range map[int][]string{1: {"p", "2", "b"}, 2: {"p", "2", "c", "d"}} {
		o := table("1", "a", "b", "c", "d")
		o.BatchSize = size
		cmd, err := parse(t, o, "p", "{#}", "{}")
		if err != nil {
			t.Fatal(err)
		}
		if got := tasks(t, cmd, cmd.Plan(func(item int) bool { return item == 1 })); len(got) != 1 || !slices.Equal(got[0], want) {
			t.Errorf("-n %d: got %q, want %q", size, got, want)
		}
	}
}

// FuzzScanner checks that scanning loses nothing but the braces of escapes, and that doubling the braces of every placeholder
// gives the argument back as a literal.
func FuzzScanner(f *testing.F) {
	for _, s := range []string{"", "{}", "{{}}", "{{{.}}}", "${}", "{a}{b/.}{", "{{a}", "{a}}", "{out}/{#}", "{}}{{}", "{a {b}}", "{A}"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, arg string) {
		s := &scanner{columns: []string{"a", "b"}, grouped: true}
		w := s.scan(arg)
		withoutBraces := strings.NewReplacer("{", "", "}", "")
		if got := w.String(); withoutBraces.Replace(got) != withoutBraces.Replace(arg) || !strings.Contains(arg, "{{") && got != arg {
			t.Fatalf("%q: got %q", arg, got)
		}
		if w.String() != arg {
			return
		}
		escaped := ""
		for _, p := range w {
			if p.source != literal {
				if _, isExact := s.resolve(strings.Trim(p.text, "{}")); !isExact {
					return // doubled braces around a column's name in another case stay, as in a template of Go or Jinja
				}
				p.text = "{" + p.text + "}"
			}
			escaped += p.text
		}
		if got := s.scan(escaped); got.hasPlaceholder() || got.String() != arg {
			t.Errorf("%q: got %+v, want the literal %q", escaped, got, arg)
		}
	})
}

// With single files, the count in a regular expression became the item without a warning.
func TestCountInRegularExpressionIsReported(t *testing.T) {
	inTree(t, "a", "b")
	for _, batchSize := range []int{0, 2} {
		for pattern, want := range map[string]int{"^a{1}": 1, "^a{{1}}": 0, "--file={1}": 0} {
			c, err := parse(t, items.Options{Args: []string{"*"}, BatchSize: batchSize}, "grep", "-E", pattern, "{}")
			if err != nil {
				t.Fatal(err)
			}
			if got := c.Warnings(); len(got) != want {
				t.Errorf("%q in batches of %d: got the warnings %q, want %d", pattern, batchSize, got, want)
			}
		}
	}
}
