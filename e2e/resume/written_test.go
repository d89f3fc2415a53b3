package resume

import (
	"strings"
	"testing"
)

// TestWrittenFiles: the last line of each history prints the wanted message, and the lines before it print no warning.
func TestWrittenFiles(t *testing.T) {
	const stale = "will not be made again; if tasks write them, run without -resume or -only-failed: "
	const cp = ` -resume -o o -- cp {} {out}`
	grep := func(pattern string) string {
		return `agent run 'd/*.log' -resume -- 'grep ` + pattern + ` {} >res/x$(basename {} .log); ./log.sh'`
	}
	sweep := func(values string) string {
		return `agent run -sweep s=1,2 -sweep e=` + values + ` -resume -- ./train.sh {s} {e}`
	}
	const mate = `agent run ../ext/*_1.fq -resume -- 'f={}; cat ${f/_1/_2}'`
	const outside = `agent run d/a.log -resume -- split {} ../ext/{/.}`
	const script = `agent run d/a.log -resume -- sh s.sh`
	const side = `agent run 'd/*.log' -resume -- 'cat ../ext/$(basename {} .log)'`
	const byVariable = `M=../ext agent run 'd/*.log' -resume -- 'cat $M/{/.}'`
	const moved = ` agent run 'd/*.log' -resume -- 'cat {} >$O/{/}'`
	const table = ` | agent run -pipe -max-bytes 4K -- wc -l`
	for name, c := range map[string]struct {
		lines        []string
		want, absent string
	}{
		"deleted": {lines: []string{grep("error"), "cp d/a.log d/c.log; " + grep("error"), "rm res/xa; echo >>d/a.log; " + grep("error"),
			"rm res/xb; " + grep("error")}, want: stale + `"res/xb"` + "\n"},
		"begun anew":      {lines: []string{grep("error"), "rm log; cp d/a.log d/c.log; " + grep("error")}, want: stale + `"log"`},
		"another command": {lines: []string{grep("error"), grep("warn"), grep("error")}, want: stale + `"log", "res/xa", "res/xb"`},
		"sweep":           {lines: []string{sweep("10"), sweep("20"), sweep("20"), sweep("10")}, want: stale + `"res/m1", "res/m2"`},
		"outside":         {lines: []string{outside, "rm ../ext/aaa; " + outside}, want: stale + `"../ext/aaa"`},
		"spelled": {lines: []string{"echo 'mkdir -p ../r; cp $1 ../r/' >s.sh; " + script, "rm ../r/a.log; " + script},
			want: stale + `"../r/a.log"` + "\n"},
		"spelled, and there before": {lines: []string{"echo 'mkdir -p ../ext/n; cp $1 ../ext/n/; cp $1 ../ext/' >s.sh; " + script,
			"rm ../ext/{.,n}/a.log; " + script}, want: "2 files written while"},
		"hidden":    {lines: []string{"echo 'cp $1 .r' >s.sh; " + script, "rm .r; " + script}, want: stale + `".r"` + "\n"},
		"mate":      {lines: []string{"touch ../ext/a_{1,2}.fq; " + mate, "echo >../ext/a_2.fq; " + mate}, want: `"../ext/a_2.fq"`},
		"side file": {lines: []string{"touch ../ext/{a,b}; " + side, "echo >../ext/a; " + side}, want: `-resume: "../ext/a"`},
		"compared side file": {lines: []string{"touch ../ext/{a,b}; " + byVariable, "echo >../ext/a; " + byVariable},
			want: "1 to run", absent: "other file changed"},
		"another variable": {lines: []string{"O=res" + moved, "O=../ext" + moved}, want: "2 to run", absent: "to remove them"},
		"table on stdin":   {lines: []string{"seq -f '{\"a\":%g,\"b\":1}' 2000" + table, "seq -f %g,1 2000" + table}, want: "-records csv"},
		"subdirectory": {lines: []string{"find d -name '*.txt' | agent run" + cp, "find d/s -type f | agent run" + cp},
			want: `"o/x.txt of d/x.txt"`, absent: "to remove them"},
		"directory": {lines: []string{`agent run d/s -- 'cd {} && echo >out && touch x.txt'`},
			want: `-resume: "d/s/x.txt"`, absent: `/out"`},
		"numbers": {lines: []string{`agent run 'd/*.log' -- cp {} f{#}`, `echo >d/0.log; agent run 'd/*.log' -resume -- cp {} f{#}`},
			want: "3 to run", absent: `"f`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t, map[string]string{"d/a.log": "error\nwarn\n", "d/b.log": "error\nwarn\n", "d/x.txt": "top",
				"d/s/x.txt": "sub", "train.sh": "#!/bin/sh\necho $2 >res/m$1\n", "log.sh": "#!/bin/sh\ndate >log\n"})
			p.mustRun("mkdir res ../ext; chmod +x *.sh")
			var got string
			for _, line := range c.lines {
				if strings.Contains(got, "warning") {
					t.Errorf("before %s: got %q, want no warning", line, got)
				}
				got = p.mustRun(line).Stderr
			}
			if !strings.Contains(got, c.want) || c.absent != "" && strings.Contains(got, c.absent) {
				t.Errorf("got %q, want %q and not %q", got, c.want, c.absent)
			}
		})
	}
}
