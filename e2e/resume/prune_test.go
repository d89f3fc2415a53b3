package resume

import "testing"

// copyAway continues in a copy of the project, with another home directory.
const copyAway = "mkdir -p ~/other/deep; cp -r . ~/other/deep/copy; export HOME=~/other; cd ~/deep/copy; "

// TestPrune: -prune left outputs in a copy that later steps then read, and deleted those of items that nobody had deleted.
func TestPrune(t *testing.T) {
	const (
		// p prunes with a command. Another command has another record.
		define = `p() { agent run 'c/?' -resume -portable -prune -o o -- "$1"; }; `
		twice  = "p 'cat {} {} >{out}'; "
		backup = "p 'cp {} {out}'; "
		edited = "p 'tac {} {} >{out}'; "
		found  = "find . -name b -printf '%h\n' | sed 's,files/[^/]*,files,'"
		aside  = "./.sheaf-kept-files/o\n"
		deep   = `r() { agent run 'c/*/?' -resume -prune -o o -- cp {} {out}; }; mkdir c/x ~/disk; mv c/a c/x; `
	)
	runScripts(t, map[string]script{
		"in a copy":              {line: define + twice + copyAway + "rm c/b; " + twice + found},
		"an item moved by hand":  {line: define + backup + copyAway + "mv c/b o; " + backup + found, stdout: aside},
		"another record":         {line: define + twice + copyAway + "rm c/b; " + edited + found, stdout: aside},
		"another record, 17 MiB": {line: define + "p 'truncate -s 17M {out}'; " + copyAway + "rm c/b; " + edited + found, stdout: aside},
		"another record, edited": {line: define + twice + copyAway + "rm c/b; echo mine >o/b; " + edited + "cat o/b", stdout: "mine\n"},
		"a backup of a consumed item": {line: define + twice + "p 'wc -l <{} >{out}.n; rm {}'; " + copyAway + "echo 3 >c/c; " + edited +
			"cat o/b o/b.n", stdout: "2\n2\n1\n"},
		"only copies stay in -o": {line: define + "p 'mv {} {out}'; " + copyAway + "echo 3 >c/a; p 'mv {} {out}'; echo 4 >c/c; " + edited +
			"ls -A; cat o/[ab] o/.sheaf-kept-files/*/a", stdout: "c\no\n3\n2\n1\n"},
		"another glob": {line: define + "echo 3 >c/zz; agent run 'c/z*' -resume -portable -o o -- cp {} {out}; rm c/zz; " + twice +
			copyAway + twice + "cat o/zz", stdout: "3\n"},
		"a narrower glob": {line: define + "agent run 'c/[b]' -resume -portable -o o -- cp {} {out}; rm c/b; " + twice + found,
			stdout: "./o\n"},
		"an empty list": {line: "r() { agent run -resume -prune -o o -- cp {} {out}; }; ls c/* | r; : | exits 2 r; ls o", stdout: "a\nb\n"},
		"an unplugged disk": {line: deep + "mv c/b ~/disk; ln -s ~/disk c/y; r; mv ~/disk ~/away; r; cat o/y/b; rm c/y; r; ls o",
			stdout: "2\nx\n"},
		"the user's link": {line: deep + "mkdir c/y o; mv c/b c/y; ln -s ~/disk o/y; r; rm c/y/b; r; test -L o/y; ls ~/disk"},
		"another combination": {line: "for n in 1,2 1,3; do agent run -sweep n=$n -resume -prune -o o -- 'echo {n} >{out}'; done; cat o/n*",
			stdout: "1\n2\n3\n", want: `leaves out: "o/n=2"`},
	})
}
