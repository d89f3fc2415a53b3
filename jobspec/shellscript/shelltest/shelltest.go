// Package shelltest has scripts for the tests of the code that searches them.
package shelltest

// Reads has shell scripts that only read the file @@, although it may look like an output.
var Reads = []string{
	`grep -c '>' @@`, `grep -c "^>" @@`, `grep -c \> @@`, `grep '>>' @@`, `grep -c '>' "@@"`, `grep -c '>' @@ > @@.count`,
	`grep tee @@`, `grep -e tee -a @@`, `grep -o x @@`, `grep x -o @@`, `grep -e '->' @@`, `grep '=>' @@`,
	`awk '$1 > 2' @@`, `awk '/^>/' @@`, `sqlite3 -cmd 'select a > b' @@`, `python3 -c 'print(1 > len(open("@@").read()))'`,
	`perl -e 'load(file => "@@")'`, `Rscript -e 'x %>% "@@"'`, `python3 -c 'os.system("grep -c \> @@")'`,
	`cat 2>&1 @@`, `cat 2>/dev/null @@`, `cat >&2 @@`, `cat <> @@`, `sh -c "grep '>' @@"`, `n=$(grep -c '>' @@)`,
	"perl <<'E'\nload(file => \"@@\")\nE", "sh <<E\ngrep '>' @@\nE", "cat @@ # not > @@", "# a ->\n<@@ cat",
}

// Writes has shell scripts that only redirect output to the file @@.
var Writes = []string{`echo > @@`, `echo 2>"@@"`, `echo &>@@`, `echo | tee @@`, `sh -c 'echo > @@'`, "if true; then\n  echo\nfi >@@"}
