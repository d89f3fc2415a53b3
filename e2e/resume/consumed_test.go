package resume

import (
	"strings"
	"testing"
)

// TestConsumedItems: what tasks have made from items that are gone is neither replaced silently nor offered for removal.
func TestConsumedItems(t *testing.T) {
	const (
		move     = `agent run 'c/*' -o lib -- mv {} {out}; `
		kept     = `cat lib/a lib/.sheaf-kept-files/*/a`
		numbered = `agent run 'c/*' -resume -- mv {} img{#}; `
		batch    = `agent run 'c/*' -n 2 -resume -- 'cat {}; rm {}' >/dev/null; `
		group    = `agent run 'c/*' -group-by '(c)/' -resume -- 'cat {} >>all && rm {}'; `
		copying  = `agent run 'c/*' -o lib -- cp -n {} {out}; `
		outside  = `O=$PWD/../ext agent run 'c/*' -resume -- 'b=$(basename {}); cat {} >"$O/$b.x"'; `
		emptying = `agent run 'c/*' -o lib -resume -env V=$V -- 'cat {} >{out}; : >{}'; `
		sourcing = `agent run c/a -resume -- ../bin/s; `
	)
	pruning := func(line string) string { return strings.Replace(line, " -- ", " -resume -prune -- ", 1) }
	runScripts(t, map[string]script{
		"same name":         {line: move + "echo 3 >c/a; " + move + kept, stdout: "3\n1\n", want: "kept in", absent: "to remove them"},
		"same content":      {line: move + "echo 1 >c/a; " + move + "ls -A lib", stdout: "a\nb\n", absent: "warning"},
		"emptied":           {line: emptying + "echo 3 >c/a; " + emptying + kept, stdout: "3\n1\n", want: "kept in"},
		"emptied, new code": {line: emptying + "V=2; " + emptying + "cat lib/*", stdout: "1\n2\n", want: "cannot repeat 2 items"},
		"emptied, failed": {line: `exits 3 agent run c/a -o lib -- 'cat {} >{out}; : >{}; false'; cat lib/.sheaf-kept-files/*/0/a`,
			stdout: "1\n"},
		"full stdout": {line: `r() { agent run 'c/*' -resume -- cat; }; r >/dev/null; exits 1 r >/dev/full`,
			want: "write to standard output"},
		"no clobber": {line: copying + "echo 3 >c/a; " + copying + kept, stdout: "3\n1\n", want: "always a new path"},
		"deleted":    {line: copying + "rm c/a; " + copying, want: `would not: "lib/a"`},
		"number taken": {line: numbered + "echo 3 >c/0; exits 2 " + numbered + "cat img*", stdout: "1\n2\n",
			want: "would get the numbers"},
		"number again": {line: numbered + "echo 3 >c/a; exits 2 " + numbered + "cat img*", stdout: "1\n2\n",
			want: "would get the numbers"},
		"next number": {line: numbered + "echo 3 >c/c; " + numbered + "cat img*", stdout: "1\n2\n3\n"},
		"batch":       {line: batch + "echo 3 >c/a; { " + batch + "} 2>/dev/null; " + batch, want: "stdout has old results"},
		"group":       {line: group + "echo 3 >c/c; " + group + group + "cat all", stdout: "1\n2\n3\n", absent: "failed"},
		"unfinished":  {line: `r() { agent run 'c/*' -resume -- 'grep -q 2 {} || ! rm {}'; }; exits 3 r; r`, want: `halfway: "c/a"`},
		"host":        {line: `for h in x y; do HOST=$h agent run c/a -resume -- 'echo $HOST; : {}'; done`, stdout: "x\ny\n"},
		"display":     {line: `for d in x y; do DISPLAY=$d agent run c/a -resume -- 'echo $DISPLAY; : {}'; done`, stdout: "x\ny\n"},
		"pruned":      {line: copying + "rm c/a; " + pruning(copying) + "ls lib", stdout: "b\n"},
		"not pruned":  {line: move + "echo 3 >c/c; " + pruning(move) + "ls lib", stdout: "a\nb\nc\n"},
		"outside":     {line: "mkdir ../ext; " + outside + "rm ../ext/a.x; " + outside, want: `a.x"`},
		"brackets":    {line: `mkdir 'x [raw]'; exits 2 agent run 'x [raw]/*' -- echo`, want: `'x \[raw]/*'`},
		"sourced": {line: `mkdir ../bin ../l; printf '#!/bin/sh\n. "$(dirname "$0")/../l/c.sh"\n' >../bin/s; chmod +x ../bin/s; ` +
			"echo echo x >../l/c.sh; " + sourcing + "echo echo y >../l/c.sh; " + sourcing, stdout: "x\ny\n"},
	})
}
