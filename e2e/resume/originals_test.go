package resume

import "testing"

// TestOriginals: tasks on directories and rows edited files twice, and their only copies were replaced or pruned. e2e/safety has the
// random histories of that.
func TestOriginals(t *testing.T) {
	const (
		rows    = `printf 'f\nc/a\nc/b\n' >t.csv; `
		editDir = `r() { agent run c/ -resume "$@" -- 'sed -i s/^/x/ {}/?'; }; r; `
		editRow = rows + `r() { agent run -rows t.csv -resume -o o "$@" -- 'sed -i s/^/x/ {f}; echo {f} >{out}'; }; r; `
		copying = `r() { agent run 'c/*' -resume -o o "$@" -- "cat {} >{out}$more"; }; r; `
		large   = `truncate -s 1025M c/big; r() { agent run c/ -resume "$@" -- 'echo $$ 1<>{}/big; echo ran'; }; r; `
	)
	runScripts(t, map[string]script{
		"pinned, with a file to touch": {line: editDir + "exits 3 r -rerun; cat c/a", stdout: "x1\n", want: `have edited files: "c/a"`},
		"copied once": {line: editDir + "for n in d e; do echo >c/$n; r; done; cat c/a .sheaf-kept-files/*/c/a",
			stdout: "xxx1\nx1\n"},
		"no copy in a dry run": {line: editDir + "echo >c/d; r -dry-run >/dev/null; ls -A",
			stdout: "c\n", want: "would first copy"},
		"copy fails": {line: editDir + "echo >c/d; chmod a-w .; r; r; cat c/a; chmod u+w .",
			stdout: "x1\n", want: "permission denied"},
		"too large to copy": {line: large + "r -rerun; r; r -redo c; ls -A",
			stdout: "ran\nran\nc\n", want: "the limit is 1 GiB"},
		"-redo, and too large to copy": {line: `truncate -s 1025M c/a; r() { agent run c/a -resume "$@" -- 'echo x >>{}'; }; ` +
			"r; r -redo c/a; tail -c 4 c/a; ls -A", stdout: "x\nx\nc\n", want: "cannot be copied aside"},
		"replaced needs no copy": {line: editDir + "echo 33 | tee c/a >c/b; r; ls -A", stdout: "c\n"},
		"lost stdout": {line: `r() { agent run c/a -resume -- 'sed -i s/^/x/ {}; echo did'; }; r; ` +
			"rm ~/.local/state/sheaf/runs/*/stdout-*; r; cat c/a", stdout: "did\nx1\n", want: "not repeating"},
		"row returns": {line: editRow + "sed -i /b/d t.csv; r -prune; echo c/b >>t.csv; r; cat c/b", stdout: "x2\n"},
		"row gets another number": {line: editRow + "echo 0 >c/0; sed -i '1a c/0' t.csv; exits 3 r; cat c/? o/1 o/.sheaf-kept-files/*/1",
			stdout: "x0\nx1\nx2\nc/0\nc/a\n"},
		"member of a batch returns": {line: `r() { agent run 'c/*' -n 2 -resume -o o -- mv {} {out}; }; r; echo 3 >c/a; r; ` +
			"cat o/a o/.sheaf-kept-files/*/a", stdout: "3\n1\n"},
		"killed after packing": {line: `exits 137 agent run c/ -o o -- 'cat {}/* >{out}; rm {}/*; kill -9 $PPID'; ` +
			"agent run c/ -o o -- 'true >{out}'; cat o/.sheaf-kept-files/*/{0/c,.gitignore}", stdout: "1\n2\n*\n"},
		"another command with a deeper -o": {line: `agent run c/ -o o -- 'mv {}/* {out}/'; echo 3 >a; ` +
			"agent run a -o o/c -- cp {} {out}; cat o/c/.sheaf-kept-files/*/a", stdout: "1\n"},
		"edited with the same size and time": {line: copying + "cp -p o/a t; echo 9 >o/a; touch -r t o/a; r; " +
			"cat o/a o/.sheaf-kept-files/*/a",
			stdout: "1\n9\n"},
		"edited, and another command": {line: copying + "echo 9 >o/a; more=';'; r; cat o/.sheaf-kept-files/*/a", stdout: "9\n"},
		"touched is not edited":       {line: copying + "touch o/a; echo 3 >c/a; r; ls -A o", stdout: "a\nb\n"},
		"commands take turns":         {line: copying + "more='; echo >>{out}' r; r; ls -A o", stdout: "a\nb\n"},
		"the same edit is saved once": {line: copying + "for i in 1 2; do echo 9 >o/a; r; done; cat o/.sheaf-kept-files/*/a",
			stdout: "9\n"},
		"lists skip what is set aside": {line: copying + "echo 9 >o/a; r; find o -name a | agent run -- cat {}", stdout: "1\n"},
		"pipelines skip it": {line: copying + `echo 9 >o/a; r; printf 'job "j" {\n input "in" { source = "o" }\n` +
			`split { glob = "**/a" }\n shell = "cat ${item.path}"\n}\n' >p.hcl; agent run p.hcl`, stdout: "1\n"},
	})
}

// resumeAs defines run, which resumes a command on both items, and r, which prints the tally of that. It runs the command once.
func resumeAs(flags, command string) string {
	return `run() { agent run 'c/?' -j 1 -resume ` + flags + ` "$@" -- '` + announce + command + `'; }; ` +
		`r() { run "$@" 2>&1 | ` + tally + `; }; [[ $(r) = [12]' to run: '* ]]; `
}

// TestOutputsOfPinnedTasks: a command succeeded although a pin had left a file of {out} missing or out of date.
func TestOutputsOfPinnedTasks(t *testing.T) {
	start := func(flags, command string) string { return "echo old >k; " + resumeAs(flags, command) }
	const (
		edit = "sed -i s/1/x1/ {}; cat k >{out}" // c/b keeps its bytes
		rows = `printf 'f\nc/a\nc/b\n' >t.csv; r() { agent run -rows t.csv -resume -o o "$@" -- 'sed -i s/^/x/ {f}; echo >{out}'; }; r; `
	)
	runScripts(t, map[string]script{
		"out of date": {line: start("-o o", edit) + "echo new >k; exits 3 r; exits 3 run; cat o/?; r -redo c/a; cat o/a",
			stdout: onlyB + "old\nnew\n" + onlyA + "new\n", want: "add -accept; to run the tasks again, add -redo c/a"},
		"restored": {line: start("-o o -portable", edit) + "rm o/a; touch c/a; exits 3 run; echo 1 >c/a; r; cat o/a",
			stdout: onlyA + "old\n", want: "add -redo c/a"},
		"-accept, out of date": {line: start("-o o", edit) + "echo new >k; exits 3 r; r -accept; r", stdout: onlyB + none + none},
		"-accept, missing": {line: start("-o o", edit) + "rm -r o; exits 3 r; r -accept; r; ls o",
			stdout: onlyB + none + none + "b\n"},
		"-accept, another number": {line: rows + "sed -i /a/d t.csv; exits 3 r; exits 3 r; r -accept; r; cat c/b", stdout: "x2\n"},
		"-accept, number taken": {line: rows + "echo 0 >c/0; sed -i '1a c/0' t.csv; exits 3 r; r -accept; r; cat c/?",
			stdout: "x0\nx1\nx2\n"},
		"undone": {line: start("-o o", edit) + "echo new >k; exits 3 r; exits 3 r; echo old >k; r", stdout: onlyB + none + onlyB},
		"combinations": {line: "for i in 1 2; do agent run c/a -sweep w=x,y -j 1 -resume -- sed -i s/^/{w}/ {}; done; cat c/a",
			stdout: "yx1\n"},
		"stdout": {line: start("", "sed -i s/^/x/ {}; cat k") + "echo new >k; exits 3 run", stdout: "old\nold\n",
			want: "add -accept; to run the tasks again, add -redo GLOB"},
		"consumed": {line: start("-o o", "cat k {} >{out}; rm {}") + "echo new >k; rm o/a; echo 3 >c/c; r", stdout: onlyC},
	})
}

// TestOriginalsInOtherShapes: each of these lost an only copy, or applied an edit twice.
func TestOriginalsInOtherShapes(t *testing.T) {
	// define defines r, which resumes a command. task also runs it once.
	define := func(items, command string) string {
		return `r() { agent run ` + items + ` -j 1 -resume "$@" -- '` + command + `'; }; `
	}
	task := func(items, command string) string { return define(items, command) + "r; " }
	const edit, cut = "sed -i --follow-symlinks s/^/x/ ", "cp {} {out}; echo head >{}"
	runScripts(t, map[string]script{
		"a name returns after a kill": {line: define("c/a -o o", "cat {} >{out}; rm {}; [ -e ok ] || kill -9 $PPID") +
			"exits 137 r; touch ok; echo 33 >c/a; r; cat o/a o/.sheaf-kept-files/*/0/a", stdout: "33\n1\n"},
		"a file arrives during the run": {line: "mkdir d; exits 3 agent run c/ d/ -j 1 -o o -- " +
			"'if [ {/} = c ]; then sleep 0.02; echo 3 >d/x; else mv d/x {out}; false; fi'; cat o/.sheaf-kept-files/*/1/d", stdout: "3\n"},
		"cut from the item": {line: task("'c/*' -o o", cut) + "echo 3 >c/a; rm c/b; r -prune; cat o/* o/.sheaf-kept-files/*/a",
			stdout: "3\n2\n1\n"},
		"cut from a directory with a source": {line: task("c/ -o o", "cat {}/b >/dev/null; cp {}/a {out}; echo >{}/a") +
			"echo 3 >c/a; r; cat o/.sheaf-kept-files/*/c", stdout: "1\n"},
		"another row's removal leaves the retries": {line: task("-sweep d=c -sweep n=a,b -o o -retries 1",
			"cp {d}/{n} {out}; { [ {n} = a ] || ! mkdir once; } && rm {d}/{n}") + "cat o/d*", stdout: "1\n2\n"},
		"an earlier output links to the item": {line: task("c/ -o o", "ln -sr {} {out}") + task("c/ -o o -prune", "echo 3 >{out}/a") +
			"cat c/a o/c/a", stdout: "1\n3\n", absent: "warning"},
		"an unknown link leads to the item": {line: "mkdir o; ln -s ../c o; " + task("c/ -o o", "echo 3 >{out}/a") +
			"cat o/.sheaf-kept-files/*/c/a", stdout: "1\n"},
		"a link to a deleted item is pruned": {line: task("'c/*' -o o", "ln -sr {} {out}") + "rm c/a; r -prune; ls o", stdout: "b\n"},
		"a journal is no original": {line: "echo | tee db >db-wal; " + task("'c/*' -o o", "cat db* >{out}; rm -f db-wal") +
			"rm c/a; r -prune; ls -A o", stdout: "b\n"},
		"cut, and failed": {line: define("c/a -o o", cut+"; false") + "exits 3 r; cat o/.sheaf-kept-files/*/0/a", stdout: "1\n"},
		"rows share a directory": {line: `exits 3 agent run -sweep d=c -sweep n=a,b -o o -- 'cd {d}; cat {n} >{out}; rm {n}; false'; ` +
			"cat o/.sheaf-kept-files/*/*/*", stdout: "1\n2\n"},
		"a row names a directory": {line: task("-sweep d=c", "cat {d}/* >all; rm -f {d}/*") + "r -rerun; cat all; echo 3 >c/a; r; cat all",
			stdout: "1\n2\n3\n"},
		"two rows edit one file": {line: task("-sweep f=c/a -sweep n=y,z", "sed -i s/^/{n}/ {f}") + "r; r; cat c/a", stdout: "zy1\n"},
		"renamed and edited": {line: task("c/", "mv c/a c/a.j || true; "+edit+"{}/*.j") + "echo >c/d; r; cat .sheaf-kept-files/*/c/a.j",
			stdout: "x1\n"},
		"unpacked and packed": {line: "gzip c/*; " + task("c/", "gunzip {}/*; "+edit+"c/?; gzip c/?") + "exits 3 r -rerun; zcat c/a",
			stdout: "x1\n"},
		"through a link": {line: "mkdir d; ln -s ../c/a d; " + task("d/", edit+"{}/*") + "exits 3 r -rerun; cat c/a; echo >d/n; r; " +
			"cat .sheaf-kept-files/*/c/a", stdout: "x1\nx1\n"},
		"in the place of a link": {line: "mkdir d; ln -s ../c/a d; " + task("d/", "sed -i s/^/x/ {}/*") + "exits 3 r -rerun; cat d/a",
			stdout: "x1\n"},
		"the working directory": {line: task(".", edit+"{}/c/a") + "exits 3 r -rerun; cat c/a", stdout: "x1\n"},
		"looked at":             {line: task("c/", edit+"{}/a") + "touch c/.DS_Store; r; r; cat c/a", stdout: "x1\n"},
		"the copy has moved back": {line: task("c/", edit+"{}/a") +
			"echo >c/d; r; mv .sheaf-kept-files/*/c/a c; r; cat .sheaf-kept-files/*/c/a", stdout: "x1\n"},
	})
}

func TestState(t *testing.T) {
	const (
		counted  = `r() { agent run c/a -resume -- 'echo ran >>../log; : {}'; }; r; `
		pipeline = `printf 'job "j" {\n shell = "true"\n}\n' >p.hcl; agent run p.hcl; `
	)
	runScripts(t, map[string]script{
		"list and remove": {line: counted + "r; agent state list | grep -c 'work.*echo ran'; agent state remove $(agent state list -q); " +
			"r; cat ../log", stdout: "1\nran\nran\n"},
		"newer journal": {line: counted + "j=$(echo ~/.local/state/sheaf/runs/*/journal); echo 'sheaf journal 9' >$j; " +
			"exits 2 r; cat $j ../log", stdout: "sheaf journal 9\nran\n", want: "newer release"},
		"newer pipeline": {line: pipeline + `f=$(grep -rlIi '"format"' ~/.local/state/sheaf/runs/*/agent/server); ` +
			`sed -Ei 's/("format": *)[0-9]+/\1999/I' $f; exits 2 agent run p.hcl; grep -c 'ormat": *999' $f`,
			stdout: "1\n", want: "newer release"},
		"large": {line: counted + "truncate -s 11G $(echo ~/.local/state/sheaf/runs/*/journal).big; { r; r; } 2>&1 | grep -c 'state list'",
			stdout: "1\n"},
		"Python store of an earlier release": {line: counted + "cd ~/.local/state; mkdir sheaf-python; echo >sheaf-python/key.0; " +
			"agent state list -q | grep key; agent state remove key.0; ls sheaf-python", stdout: "key.0\n"},
		"temporary": {line: "export XDG_STATE_HOME=/dev/null; " + counted, want: "a restart may empty"},
	})
}
