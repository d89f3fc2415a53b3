package command

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// trickyFragments have a meaning in a shell, in HCL, in JSON, in a table or in a template, or look like another text.
var trickyFragments = []string{
	"a", "7", " ", "\t", "\n", "\r\n", `"`, "'", `\`, `\n`, ",", ";", "=", "-", "--", "#", "//", "~", "*", "<", "&",
	"`x`", "$(x)", "$", "$$", "${", "$${",
	"%", "%{", "%%{", "{", "}", "${HOME}", "${partition.index}", "${param.p}", "007", "1.10", "1e5", "2024-03-04", "null", "true",
	"é", "e\u0301", "\u2028", "\ufeff", "\ufffd", "\x01", "\x7f", "😀", "\xe9",
}

func trickyStrings(seed uint64, n int) []string {
	random := seeded.Rand(seed, 0)
	texts := slices.Clone(trickyFragments)
	for range n {
		var b strings.Builder
		for range 2 + random.IntN(4) {
			b.WriteString(trickyFragments[random.IntN(len(trickyFragments))])
		}
		texts = append(texts, b.String())
	}
	return texts
}

// TestTextSurvivesPrinting: each text arrives in the job byte for byte, also after -print and back, or is rejected. Arguments
// that were not UTF-8 arrived with U+FFFD.
func TestTextSurvivesPrinting(t *testing.T) {
	t.Chdir(treetest.Write(t, map[string]string{
		"p.json": `{"name": "j", "parameters": [{"name": "p"}], "task": {"name": "t", "driver": "exec", "config": {"command": "true"}}}`,
	}))
	literal := func(template any) string {
		s, err := sheaf.Expand(template.(string), func(string) (string, bool) { return "", false })
		if err != nil {
			return err.Error()
		}
		return s
	}
	for _, text := range trickyStrings(1, 150) {
		for _, route := range []struct {
			args []string
			read func(*sheaf.Job) string
		}{
			{[]string{"--", "echo", text}, func(j *sheaf.Job) string { return literal(j.Task.Config["args"].([]any)[0]) }},
			{[]string{"-env", "X=" + text, "--", "echo"}, func(j *sheaf.Job) string { return literal(j.Task.Env["X"]) }},
			{[]string{"-sweep", "x=" + csvQuote(text), "--", "echo"}, func(j *sheaf.Job) string { return j.Split.Sweep[0].Values[0] }},
			{[]string{"-rows", "-", "-null", "--", "echo"}, func(j *sheaf.Job) string { return slices.Collect(j.Split.Rows.All())[0][0] }},
			{[]string{"-param", "p=" + text, "p.json"}, func(j *sheaf.Job) string {
				run, err := j.Fill(sheaf.StartTime{})
				if err != nil {
					return err.Error()
				}
				return *run.Parameters[0].Value
			}},
		} {
			got := runCLIWithInput(t.Context(), strings.NewReader(text+"\x00"), append([]string{"job", "run", "-print"}, route.args...)...)
			if got.code == exit.Usage && !utf8.ValidString(text) {
				continue
			}
			if job, err := readBack(got.out); err != nil {
				t.Errorf("%q with %q: got %v, %s, want a job", text, route.args, err, got.err)
			} else if arrived := route.read(job); arrived != text {
				t.Errorf("%q: got %q, want %q", route.args, arrived, text)
			}
		}
	}
}

// TestTextReachesTheTask: programs get each text byte for byte, by every route.
func TestTextReachesTheTask(t *testing.T) {
	startDev(t)
	t.Chdir(t.TempDir())
	all := trickyStrings(2, 20)
	texts := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return !utf8.ValidString(s) })
	var envs, vars, params, quoted, names, declarations, blocks, varRefs, paramRefs []string
	for i, text := range texts {
		envs = append(envs, "-env", fmt.Sprintf("X%d=%s", i, text))
		names = append(names, fmt.Sprintf(`"$X%d"`, i))
		vars = append(vars, "-var", fmt.Sprintf("x%d=%s", i, text))
		declarations, varRefs = append(declarations, fmt.Sprintf("variable \"x%d\" {}\n", i)), append(varRefs, fmt.Sprintf("var.x%d", i))
		params = append(params, "-param", fmt.Sprintf("x%d=%s", i, text))
		blocks, paramRefs = append(blocks, fmt.Sprintf("parameter \"x%d\" {}\n", i)), append(paramRefs, fmt.Sprintf(`"${param.x%d}"`, i))
		quoted = append(quoted, csvQuote(text))
	}
	spec := func(name string, before, blocks, refs []string) string {
		return writeFile(t, name, fmt.Sprintf("%sjob \"j\" {\n%stask \"t\" {\ndriver = \"exec\"\n"+
			"config {\ncommand = \"printf\"\nargs = [\"%%s\\\\0\", %s]\n}\n}\n}\n",
			strings.Join(before, ""), strings.Join(blocks, ""), strings.Join(refs, ", ")))
	}
	var lines []string
	for _, text := range texts {
		line, _ := json.Marshal(map[string]string{"x": text})
		lines = append(lines, string(line))
	}
	fileNames := slices.Compact(slices.Sorted(slices.Values(all)))
	fileNames = slices.DeleteFunc(fileNames, func(s string) bool { return strings.Contains(s, "/") })
	if err := os.Mkdir("files", 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range fileNames {
		writeFile(t, "files/"+name, "")
	}
	printf := []string{"--", "printf", `%s\0`}
	for route, tt := range map[string]struct{ args, want []string }{
		"arguments":  {slices.Concat(printf, texts), texts},
		"-env":       {append(envs, "--", "sh", "-c", `printf '%s\0' `+strings.Join(names, " ")), texts},
		"-var":       {append(vars, spec("vars.hcl", declarations, nil, varRefs)), texts},
		"-param":     {append(params, spec("params.hcl", nil, blocks, paramRefs)), texts},
		"-sweep":     {slices.Concat([]string{"-sweep", "x=" + strings.Join(quoted, ",")}, printf), texts},
		"JSON Lines": {slices.Concat([]string{"-rows", writeFile(t, "t.jsonl", strings.Join(lines, "\n"))}, printf), texts},
		"-null":      {slices.Concat([]string{"-null", "-rows", writeFile(t, "list", strings.Join(texts, "\x00"))}, printf), texts},
		"-each":      {slices.Concat([]string{"-each", "-input", "files:/in"}, printf, []string{"{/}"}), fileNames},
	} {
		got := runCLI(t.Context(), slices.Concat([]string{"job", "run", "-o", "result" + route}, tt.args)...)
		stdout, _ := os.ReadFile("result" + route + "/stdout")
		if want := strings.Join(tt.want, "\x00") + "\x00"; string(stdout) != want {
			t.Errorf("%s: got %q, want %q\n%s", route, stdout, want, got.err)
		}
	}
}
