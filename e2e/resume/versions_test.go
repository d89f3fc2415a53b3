package resume

import "testing"

const (
	// checkout replaces c by a copy with other times, inodes and permissions.
	checkout = "mv c old; (umask 027; cp -r old c); rm -r old; "
	// patch changes a byte between the places that samples would cover, and restores the time.
	patch = `patch() { touch -r $1 ~/time; printf X | dd of=$1 bs=1 seek=$2 conv=notrunc status=none; touch -r ~/time $1; }; `
	// lease holds c/a as Samba does, until a moment after somebody has asked for it.
	lease = `mkfifo ~/held; python3 -c 'import fcntl as f, signal as s, sys, time; s.pthread_sigmask(s.SIG_BLOCK, [s.SIGIO])
a = open("c/a"); f.fcntl(a, f.F_SETLEASE, f.F_WRLCK); open(sys.argv[1], "w").close(); s.sigwait([s.SIGIO])
time.sleep(0.3)' ~/held & cat ~/held; `
)

// resumeWith defines r, which resumes a command with further flags, and prints the tally.
func resumeWith(command string) string {
	return `r() { agent run 'c/?' -j 1 -resume "$@" -- '` + announce + command + `' 2>&1 | ` + tally + `; }; `
}

// TestVersionsOfFiles: a checkout repeated finished work, and an edit of a large file that kept its time did not.
func TestVersionsOfFiles(t *testing.T) {
	read, large := resumeWith("cat {} >/dev/null"), "truncate -s 20M big; "
	readBig := resumeWith("head -c 1 big >/dev/null")
	runScripts(t, map[string]script{
		"a checkout":               {line: read + "r; " + checkout + "r; echo 7 >c/b; r", stdout: both + none + onlyB},
		"a checkout, untraced":     {line: read + "r -no-trace; " + checkout + "r -no-trace", stdout: both + none},
		"the executable bit":       {line: read + "r; chmod 700 c/a; chmod -x c/b; r; r", stdout: both + onlyB + none},
		"an edit of a large input": {line: patch + large + readBig + "r; r; patch big 7123457; r; r", stdout: both + none + both + none},
		"an edit in a directory of -with": {line: patch + "mkdir d; truncate -s 2M d/x; " + read + "r -with d; touch d/x; r -with d; " +
			"patch d/x 5; r -with d", stdout: both + none + both},
		"large files are read beside the tasks": {line: "truncate -s 130M c/a; truncate -s 20M ~/big; " +
			resumeWith("head -c 1 {} $HOME/b?g >/dev/null; sleep 3") + "r; touch ~/big; " + checkout + "r", stdout: both + none},
		"a link to a library": {line: large + readBig + "r; ln big link; r", stdout: both + none},
		"an item that keeps growing": {line: "truncate -s 15M c/a; " + read + "r; until [ -e ~/stop ]; do echo >>c/a; done & " +
			"until [ $(wc -c <c/a) -gt 15728640 ]; do :; done; r; touch ~/stop; wait $!",
			stdout: both + onlyA},
		"an edited item under a lease": {line: resumeWith("cat {} >/dev/null") + "r; echo 33 >c/a; " + lease + "r; wait $!; r",
			stdout: both + onlyA + none},
		"a large input that each task links": {line: patch + large + resumeWith("ln big l{/}; head -c 1 l{/} big >/dev/null; rm l{/}") +
			"r; r >/dev/null; r; r -redo c/a; r; patch big 7; r", stdout: both + none + onlyA + none + both},
		"-by-time": {line: read + "r; r -by-time; touch c/a; r -by-time; r -by-time; r", stdout: both + none + onlyA + none + none},
		"-by-time, an input": {line: "echo 1 >big; " + readBig + "r; r -by-time; touch big; r -by-time; r -by-time; touch big; r -by-time",
			stdout: both + none + both + none + both},
		"after -by-time": {line: patch + "echo 1 >big; " + readBig + "r -by-time; r; patch big 0; r", stdout: both + none + both},
	})
}

// TestVersionsOfPins: touch had a task edit its item a second time, and nothing else could ask for that.
func TestVersionsOfPins(t *testing.T) {
	const (
		edit  = `r() { agent run 'c/?' -resume "$@" -- sed -i s/^/x/ {}; }; `
		dirs  = `mkdir c/d; mv c/a c/d; truncate -s 17M c/d/big; r() { agent run 'c/*/' -resume "$@" -- 'sed -i 1s/^/x/ {}/*'; }; `
		rows  = `printf 'f\nc/a\n' >t.csv; r() { agent run -rows t.csv -resume "$@" -- 'sed -i s/^/x/ {f}'; }; `
		saved = "cat .sheaf-kept-files/*/c/a"
	)
	runScripts(t, map[string]script{
		"a checkout":            {line: edit + "r; " + checkout + "r; cat c/?", stdout: "x1\nx2\n"},
		"a large item":          {line: edit + "truncate -s 17M c/a; r; " + checkout + "r; head -n 1 c/a", stdout: "x1\n"},
		"a directory":           {line: dirs + "r; " + checkout + "r; head -n 1 c/d/a", stdout: "x1\n"},
		"a row":                 {line: rows + "r; " + checkout + "r; cat c/a", stdout: "x1\n"},
		"a row, after -by-time": {line: rows + "truncate -s 17M c/a; r -by-time; chmod 700 c/a; r; head -n 1 c/a", stdout: "x1\n"},
		"a row touched during a run": {line: `printf 'f\nc/a\n' >t.csv; r() { agent run -rows t.csv -resume -- 'if [ {f} = c/b ]; ` +
			`then touch c/$(echo A | tr A a); cat c/? >/dev/null; fi; sed -i s/^/x/ {f}'; }; r; echo c/b >>t.csv; r; r; cat c/a`,
			stdout: "x1\n"},
		"-redo":                   {line: edit + "r; r -redo c/a; r; cat c/?; " + saved, stdout: "xx1\nx2\nx1\n"},
		"-redo saves each time":   {line: edit + "r; r -redo ./c/a; r -redo '*/a'; " + saved + " | sort", stdout: "x1\nxx1\n"},
		"-redo of a row":          {line: rows + "r; r -redo ./c/a; cat c/a; " + saved, stdout: "xx1\nx1\n"},
		"-redo without quotes":    {line: edit + "r; exits 2 r -redo c/?; cat c/?", stdout: "x1\nx2\n", want: "put the glob in quotes"},
		"-redo of a literal name": {line: `mv c/b 'c/*'; ` + edit + "r; r -redo 'c/*'; cat c/a 'c/*'", stdout: "x1\nxx2\n"},
		"-redo without a match": {line: edit + "r; exits 2 r -redo c/a -redo d; cat c/a", stdout: "x1\n",
			want: `-redo "d": no item matches`},
		"-redo that has failed": {line: `r() { agent run 'c/?' -resume "$@" -- 'echo ran:{/} >&2; test -z "$(cat /proc/self/environ | ` +
			`tr "\0" "\n" | grep ^FAI[L]=)"'; }; r; FAIL=1 exits 3 r -redo c/a; r`, calls: "a a a b"},
	})
}

// TestVersionsOfOutputs: -prune may take equal content for proof only where that loses nothing.
func TestVersionsOfOutputs(t *testing.T) {
	define := func(command string) string {
		return patch + `p() { agent run 'c/?' -resume -prune -o o "$@" -- '` + command + `'; }; `
	}
	const found = "find . -name b -printf '%h\n' | sed 's,files/[^/]*,files,' | LC_ALL=C sort"
	twice, large := define("cat {} {} >{out}"), define("truncate -s 17M {out}")
	runScripts(t, map[string]script{
		"a touched output":      {line: twice + "p; touch o/b; rm c/b; p; " + found},
		"an item moved by hand": {line: define("cp {} {out}") + "p; mv c/b o; p; " + found, stdout: "./.sheaf-kept-files/o\n"},
		"an item moved by hand, whose name is in use": {line: `mkdir -p d/1; mv c/? d/1; r() { agent run 'd/*/' -resume -o o -- ` +
			`'find {} -size +0 -type f -exec cp {\} {out}/ ";"'; }; r; mv d/1/b o/1; : >d/1/b; r; ` + found,
			stdout: "./.sheaf-kept-files/o/1\n./d/1\n"},
		"an edit of 17 MiB before a repeat, -by-time": {line: large + "p -by-time; patch o/b 9; echo 77 >c/b; p -by-time; " +
			"head -c 10 o/.sheaf-kept-files/*/b | tail -c 1", stdout: "X"},
		"an edit that keeps the time": {line: twice + "p; patch o/b 0; rm c/b; p; " + found, stdout: "./o\n"},
		"the same, -by-time":          {line: twice + "p -by-time; patch o/b 0; rm c/b; p -by-time; " + found, stdout: "./o\n"},
		"the same, 17 MiB":            {line: large + "p; patch o/b 9; rm c/b; p; " + found, stdout: "./o\n"},
		"the same, 17 MiB and -by-time": {line: large + "p -by-time; patch o/b 9; rm c/b; p -by-time; " + found,
			stdout: "./.sheaf-kept-files/o\n"},
	})
}

// TestEditedSharedFile: tasks read a rate from a file to which they also add. After the user had changed it, their results stayed.
func TestEditedSharedFile(t *testing.T) {
	const define = `echo 10 >db; r() { agent run 'c/?' -j 1 "$@" -- '` + announce + `head -n 1 db; echo {} >>db'; }; r -resume >/dev/null; `
	const edit = "sed -i s/10/50/ db; "
	runScripts(t, map[string]script{
		"unchanged": {line: define + "touch db; r -resume", stdout: "10\n10\n", calls: "a b"},
		"-rerun": {line: define + edit + "exits 2 r -resume; exits 2 r -resume; r -resume -rerun; r -resume", stdout: "50\n50\n50\n50\n",
			calls: "a a b b", want: `"db" has changed`},
		"-dry-run": {line: define + edit + "r -resume -dry-run", calls: "a b", want: `a real run would stop: "db" has changed`},
		"-accept":  {line: define + edit + "r -resume -accept; r -resume", stdout: "10\n10\n10\n10\n", calls: "a b"},
		"-ignore":  {line: define + edit + "r -resume -ignore db", stdout: "10\n10\n", calls: "a b"},
		"after -only-failed": {line: define + edit + "r -only-failed >/dev/null; exits 2 r -resume", calls: "a b",
			want: `"db" has changed`},
	})
}
