package sheaf

import (
	"strings"
	"testing"
)

var lexerSeeds = []string{
	"", "a", "${a}", "$${a}", "$$${a}", "${a", "a$${b${c", "${}", "${a${b}}", "${param.a}/$${param.b}/${c}", "${schedule.date",
	"$${$${", "${a}$${b}${param.c}$", "sheafreference0z${param.a}",
}

func TestLexer(t *testing.T) {
	type result struct {
		literal, name, rest string
		found               bool
	}
	for _, c := range []struct {
		in          string
		task, start result
	}{
		{"a$b{c}", result{literal: "a$b{c}"}, result{literal: "a$b{c}"}},
		{"a${b}c", result{"a", "b", "c", true}, result{literal: "a${b}c"}},
		{"$${b}${param.c}d", result{"${b}", "param.c", "d", true}, result{"$${b}", "param.c", "d", true}},
		{"$$${param.a}", result{literal: "$${param.a}"}, result{literal: "$${param.a}"}},
		{"a${schedule.b", result{literal: "a", rest: "${schedule.b"}, result{literal: "a", rest: "${schedule.b"}},
		{"${}", result{found: true}, result{literal: "${}"}},
	} {
		var task, start result
		task.literal, task.name, task.rest, task.found = taskSyntax.cut(c.in)
		start.literal, start.name, start.rest, start.found = startSyntax.cut(c.in)
		if task != c.task || start != c.start {
			t.Errorf("%q: got %+v and %+v, want %+v and %+v", c.in, task, start, c.task, c.start)
		}
	}
}

// FuzzLexer checks for both dialects that lexing loses nothing, that an escaped string is a literal, and that shielding is
// reversible.
func FuzzLexer(f *testing.F) {
	for _, s := range lexerSeeds {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		for dialect, syntax := range map[string]templateSyntax{"task": taskSyntax, "start": startSyntax} {
			if literal, name, rest, found := syntax.cut(syntax.escape(s)); literal != s || rest != "" || found {
				t.Errorf("%s: escaped %q: got literal %q, name %q, rest %q, want only the literal", dialect, s, literal, name, rest)
			}
			var encoded strings.Builder
			rest := s
			for found := true; found; {
				var literal, name string
				literal, name, rest, found = syntax.cut(rest)
				if encoded.WriteString(syntax.escape(literal)); found {
					encoded.WriteString("${" + name + "}")
				}
			}
			if got := encoded.String() + rest; got != s {
				t.Errorf("%s: encoding the tokens: got %q, want %q", dialect, got, s)
			}
			if shielded, restore := syntax.shield(s); rest == "" && restore(shielded) != s {
				t.Errorf("%s: restoring %q: got %q, want %q", dialect, shielded, restore(shielded), s)
			}
		}
	})
}

// Tasks read these names, so each rule must stay: a parameter's variable is ASCII, and a column's keeps other letters.
func TestVariableNames(t *testing.T) {
	for name, want := range map[string][2]string{
		"a-b.c_9": {"SHEAF_PARAM_A_B_C_9", "SHEAF_ROW_A_B_C_9"},
		"höhe":    {"SHEAF_PARAM_H_HE", "SHEAF_ROW_HÖHE"},
	} {
		if got := [2]string{ParameterVariable(name), RowVariable(name)}; got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}
