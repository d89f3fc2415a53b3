package run

import (
	"os"
	"testing"
)

func TestPieces(t *testing.T) {
	parquet, err := os.ReadFile("../../data/parquet/testdata/duckdb.parquet")
	if err != nil {
		t.Fatal(err)
	}
	const fastq = `for i in $(seq 300); do printf '@r%d\nAC\nGT\n+\n@@\n+@\n' $i; done > a.fq; `
	const sum = ` | awk '{n += $1} END {print n, (NR > 2)}'`
	runScenarios(t, []scenario{
		{"in order", `seq 99999 > ./-a; agent run ./-a -pipe -- cat | cmp - ./-a; seq 99999 | agent run -pipe -- wc -l` + sum, "99999 1\n"},
		{"unread", `seq 999999 > a; agent run a -pipe -max-bytes 4M -- head -1 2>&1; agent run -pipe -- echo </dev/null; ls ../tmp`,
			"1\n615059\n"},
		{"csv", `printf 'h\n"1\n"\n2\n' > a.csv; set -- a.csv -pipe -max-bytes 6B; agent run "$@" -- cat
			agent run "$@" -dry-run -- cat | sh; agent run "$@" -o o -- 'cat > {out}'; ls o
			agent run a.csv -pipe -o o -- 'cat > {out}' 2>&1 | grep -c 'more pieces'`,
			"h\n\"1\n\"\nh\n2\nh\n\"1\n\"\nh\n2\na.000000.csv\na.000001.csv\n1\n"},
		{"fastq", fastq + `gzip < a.fq | agent run -pipe -max-bytes 1K -- 'grep -c ^@r'` + sum + `
			gzip a.fq; cp a.fq.gz b.fq.gz; agent run '*.gz' -pipe -j2 -- wc -l`, "300 1\n1800\n1800\n"},
		{"table of unknown kind", `seq -f %g,1 999 > a.txt; gzip -k a.txt
			for f in a.txt a.txt.gz '-records lines a.txt'; do agent run $f -pipe -max-bytes 4K -- wc 2>&1 | grep -c 'like a table'; done`,
			"1\n1\n0\n"},
		{"preamble", `for p in '\357\273\277' '\r\n' '# a\n\n; b\n'; do { printf "$p"; printf '>r\nAC\nGT\n%.0s' 1 2 3; } |
			agent run -pipe -max-bytes 14B -- tail -1 | uniq; done
			for p in '\n' '#\n'; do printf "$p@r\nAC\n+\nII\n" | agent run -pipe -max-bytes 4B -- wc -l 2>&1 |
				grep -o '^.$\|not FASTQ'; done`,
			"GT\nGT\nGT\n5\nnot FASTQ\n"},
		{"resume", `seq 4 > a
			run() { agent run a -pipe -max-bytes 4B "$@" -- 'echo {/} >> ran; [ {#} = 1 -o "$(printenv OK)" = 1 ] && cat'; }
			run -j1 2>err; grep -c '^ *a.000001$' err; export OK=1; run -resume; cat ran; seq 5 8 > a; run -resume`,
			"1\n2\n1\n1\n2\n3\n4\na.000000\na.000001\na.000001\n5\n6\n7\n8\n"},
		{"changed", `seq 4 > a; agent run a -pipe -- 'cat; echo >> a' 2>&1 | grep -c 'changed while'`, "1\n"},
		{"parquet", `printf '` + octal(parquet) + `' > t.parquet; agent run t.parquet -records parquet -max-bytes 1B -o o -- cp {} {out}
			ls o ../tmp
			agent run t.parquet -pipe -- cat 2>&1 | grep -c 'records parquet'`,
			"../tmp:\n\no:\nt.000000.parquet\nt.000001.parquet\nt.000002.parquet\nt.000003.parquet\n1\n"},
		{"jobspec", `mkdir d; seq 9999 > d/a; agent job run -print -input d:/in -records lines -max-bytes 9K -env A={} -- wc -l |
			sed 's/^ *records .*/&\nstdin = true/' > j.hcl; agent job run -local j.hcl` + sum, "9999 1\n"},
	})
}

// octal returns data as a format for printf.
func octal(data []byte) string {
	var b []byte
	for _, c := range data {
		b = append(b, '\\', '0'+c>>6, '0'+c>>3&7, '0'+c&7)
	}
	return string(b)
}
