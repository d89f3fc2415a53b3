package resume

import (
	"strings"
	"testing"
)

// TestNothingIsLostSilently: items, and results that a run cannot keep right, are never lost without a message.
func TestNothingIsLostSilently(t *testing.T) {
	const all = "a.txt b.txt c.txt"
	const killed = `agent run '*.txt' -j 1 -o o -resume -- 'mv {} {out}; [ -e ok ] || { kill -9 $PPID; exit 1; }'`
	const allPairs = `agent run '*.txt' -resume -- '` + announce + `echo {} $(cat *.txt)'`
	const listing = `agent run 'in/*' -resume -- '` + announce + `ls in {}'`
	const zipping = `agent run '*.txt' -resume -- 'gzip -kf {}; ./task {}'`
	const editing = `agent run '*.txt' -resume -- sed -i -f edit.sed`
	const writing = ` -- './task {} >{out} && cp {} {.}.copy'`
	const countWarnings = ` 2>&1 | exits 1 grep -c 'warning\|no-header'`
	const pipeline = `printf 'job "a" {\n split { glob = "*.txt" }\n input "in" { source = "in" }\n ` +
		`shell = "echo ran:task >&2; cat %s/ref; [ -z \\"$(printenv EDIT)\\" ] || ` +
		`{ echo >$(printenv EDIT)/ask; read x <$(printenv EDIT)/done; }"\n}\n' "$PWD" >p.hcl; `
	const retried = ` -- 'echo {} >>all; [ -e ok ]'`
	const importing = `agent run '*.txt' -j 1 -resume -- dd if={} of=db oflag=append conv=notrunc status=none`
	const chain = `printf 'sort -o s a.txt\ncat s >t\ncat t >>u\n./task b.txt\n' | agent run -j 1 -resume -- {}`
	const copying = ` -resume -o o -- './task {}; cp {} {out}'`
	const overwritten = "several tasks have overwritten 1 file: "
	const silent = ` 2>&1 | sed "\|$CALLS|d" | exits 1 grep -c 'warning\|changed'`
	for name, steps := range map[string][]step{
		"a moved item comes back": {
			{line: `exits 3 agent run '*.txt' -n 2 -o o -- 'mv {} {out}; false'`, stderr: "moved 3 items back"},
			{line: `exits 3 agent run -sweep f=a.txt -o rows -- 'mv {f} {out}; false'`, stderr: "moved 1 item back"},
			{line: `mkdir d; mv c.txt d; exits 3 agent run d/ -o o -- 'mv {} {out}; false'`, stderr: "moved 1 item back"},
			{line: `cat a.txt b.txt d/c.txt; ls -A o`, stdout: "abc"},
		},
		"a retry gets the moved item": {
			{line: `agent run a.txt -retries 1 -o o -- 'mv {} {out} && ! mkdir once'; cat o/a.txt`, stdout: "a"},
		},
		"the only copy is kept": {
			{line: `exits 3 agent run a.txt -retries 2 -o o -- './task {}; mv {} {out}; echo x >>{out}; false'`, calls: "a.txt",
				stderr: "are kept in"},
			{line: `exits 3 agent run b.txt -o o -- 'gzip <{} >{out}.gz; rm {}; false'`, stderr: "are kept in"},
			{line: `cat o/.sheaf-kept-files/*/0/a.txt; zcat o/.sheaf-kept-files/*/0/b.txt.gz`, stdout: "ax\nb"},
			{line: `agent run c.txt -o o -- cp {} {out}`, stderr: "are kept in"},
		},
		"a moved item whose output is rejected": {
			{line: `mkdir -p o/a.txt; exits 3 agent run a.txt -o o -- mv {} {out}`},
			{line: `cat a.txt`, stdout: "a"},
		},
		"an ordinary failure keeps nothing": {
			{line: `exits 3 agent run '*.txt' -o o -- 'cp -p {} {out}; ln {} {out}.2; false'; ls -A o | wc -l`, stdout: "0\n"},
		},
		"a moved item after kill -9": {
			{line: `exits 137 ` + killed + `; touch ok; ls *.txt`, stdout: "b.txt\nc.txt\n"},
			{line: killed, stderr: "moved 1 item back"},
			{line: `cat o/*`, stdout: "abc"},
		},
		"two tasks write one file": {
			{line: `mkdir x res; cp a.txt x; agent run '**/*.txt' -resume -- 'cat {} >res/{/}'`, stderr: overwritten + `"res/a.txt"`},
			{line: `agent run a.txt x/a.txt -j 1 -resume -- cp -p {} res/{/.}.up`, stderr: overwritten + `"res/a.up"`},
			{line: `agent run '*.txt' -resume -- 'cat {} >all'`, stderr: overwritten + `"all"`},
			{line: `agent run a.txt x/a.txt -resume -- 'cat {} res/{/} >>res/{/}.all 2>>err; echo {} >/dev/null'` + countWarnings,
				stdout: "0\n"},
		},
		"a glob covers the items": {
			{line: allPairs, calls: all},
			{line: allPairs, stderr: "3 of 3"},
			{line: `printf Z >a.txt; ` + allPairs, calls: all, stdout: "a.txt Zbc\nb.txt Zbc\nc.txt Zbc\n"},
			{line: `rm c.txt; ` + allPairs, calls: "a.txt b.txt", stdout: "a.txt Zb\nb.txt Zb\n"},
			{line: `mkdir in; mv *.txt in; ` + listing, calls: "a.txt b.txt"},
			{line: `echo >>in/a.txt; ` + listing, calls: "a.txt", stderr: "1 of 2 items done"},
		},
		"only failed without the outputs": {
			{line: `echo bad >b.txt; exits 3 agent run '*.txt' -j1 -o o` + writing, calls: all}, // the first task to end is named below
			{line: `echo >b.txt; rm o/a.txt c.copy; agent run '*.txt' -o o -only-failed` + writing, calls: "b.txt",
				stderr: `"o/a.txt" is gone, but finished items run again only with -resume`},
			{line: `agent run '*.txt' -o o -only-failed` + writing, stderr: `"o/a.txt" is gone`},
			{line: `agent run '*.txt' -o o -resume` + writing, calls: "a.txt c.txt"},
		},
		"an output that the command does not name": {
			{line: zipping, calls: all},
			{line: zipping},
			{line: `rm a.txt.gz; ` + zipping, calls: "a.txt", stderr: `"a.txt.gz"`},
			{line: `agent run '*.txt' -resume -- gzip -f`},
			{line: `rm b.txt.gz; agent run '*.txt' -resume -- gzip -f`, stderr: `deleted or emptied: "b.txt"`},
		},
		"an edit is not applied twice": {
			{line: `echo s/^/X/ >edit.sed; ` + editing},
			{line: `echo s/^/Y/ >edit.sed; exits 3 ` + editing, stderr: "the results of 3 items are missing or out of date"},
			{line: `exits 3 ` + strings.Replace(editing, " -- ", " -redo a.txt -- ", 1),
				stderr: "the results of 2 items are missing or out of date"},
			{line: `cat *.txt`, stdout: "YXaXbXc"},
		},
		"a task appends again": {
			{line: `exits 3 agent run a.txt -retries 1` + retried},
			{line: `touch ok; agent run a.txt -only-failed` + retried},
			{line: `agent run a.txt b.txt -resume` + retried + `; cat all`, stdout: "a.txt\na.txt\na.txt\nb.txt\n"},
		},
		"a database is filled again": {
			{line: importing},
			{line: `printf X >>db; ` + importing + ` 2>&1`, stdout: "3 of 3 items done, 0 to run\n"},
			{line: strings.Replace(importing, " -- ", " -redo a.txt -- ", 1) + `; cat db`, stdout: "abcXa"},
			{line: `rm db; exits 2 ` + importing, stderr: `"db" is gone, and finished tasks have added to it`},
			{line: strings.Replace(importing, " -- ", " -rerun -- ", 1) + `; cat db`, stdout: "abc"},
		},
		"a value changes back": {
			{line: `for v in 2 7 2 2; do agent run -sweep n=b -sweep v=$v -resume -- 'echo {v} >{n}.v'; cat b.v; done`,
				stdout: "2\n7\n2\n2\n"},
			{line: `for v in 2 7 2; do agent run -sweep v=$v -resume -- 'echo {v} >v'; cat v; done`, stdout: "2\n7\n2\n"},
			{line: `for v in 2 7 2; do echo "echo $v >w" | agent run -resume -- {}; cat w; done`, stdout: "2\n7\n2\n"},
		},
		"commands read the files of earlier ones": {
			{line: chain, calls: "b.txt"},
			{line: `echo 5 >a.txt; ` + chain + `; cat t u`, stdout: "<b.txt>\n5\na\n5\n", stderr: "1 of 4"},
			{line: chain, stderr: "4 of 4"},
		},
		"a subset of the items": {
			{line: `agent run *.txt` + copying, calls: all},
			{line: `agent run a.txt` + copying + silent, stdout: "0\n"},
			{line: `echo >o/c.txt; agent run *.txt` + copying, calls: "c.txt", stdout: "<a.txt>\n<b.txt>\n<c.txt>\n"},
			{line: `agent run a.txt` + strings.TrimPrefix(copying, " -resume") + silent, calls: "a.txt", stdout: "0\n"},
			{line: `rm b.txt; agent run a.txt` + copying, stderr: `would not: "o/b.txt"` + "\n"},
			{line: `for v in 1,2 1 1,2; do agent run -sweep v=$v -resume -o s -- 'echo ran:{v} >&2; echo >{out}'; done 2>&1 |
				awk '/^ran:/ { print >"/dev/stderr" } /warning| 0 to run/ { n++ } END { print n }'`, calls: "1 2", stdout: "2\n"},
		},
		"tasks write into their directories": {
			{line: `mkdir x y; agent run '*/' -resume -- 'echo >{}/res'` + silent, stdout: "0\n"},
		},
		"a table without a header": {
			{line: `printf 'Smith,J\nDoe,K\n' >n.csv; exits 2 agent run -rows n.csv -- echo {}`, stderr: "add -no-header"},
			{line: `agent run -rows n.csv -- echo {Smith}` + countWarnings, stdout: "0\n"},
			{line: `printf 'name,age\nDoe,1\n' >n.csv; agent run -rows n.csv -header 1 -- echo {}` + countWarnings, stdout: "0\n"},
		},
		"a pipeline's file is edited and restored": {
			{line: `mkdir in; mv *.txt in; echo 1 >ref; ` + pipeline + `mkfifo ask done
				for task in 1 2 3; do read x <ask; echo 2 >ref; echo >done; done & EDIT=$PWD agent run p.hcl -j 1; wait $!`,
				calls: "task task task", stdout: "1\n2\n2\n"},
			{line: `echo 1 >ref; EDIT= agent run p.hcl`, calls: "task task task", stdout: "1\n1\n1\n", stderr: "3 succeeded"},
			{line: `EDIT= agent run p.hcl`, stdout: "1\n1\n1\n", stderr: "3 reused"},
		},
	} {
		t.Run(name, func(t *testing.T) { runSteps(t, steps) })
	}
}
