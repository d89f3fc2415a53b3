package run

import "testing"

// TestNoSilentSurprises: what would lose, repeat or misplace data works as expected, or is reported.
func TestNoSilentSurprises(t *testing.T) {
	runScenarios(t, []scenario{
		{"repeated first line", `seq 20000 | sed 's/^/chr1\t/' >a.tsv; (printf 'id\tn\n'; cat a.tsv) >b.tsv
			for args in a.tsv 'a.tsv -header 1' b.tsv; do agent run $args -pipe -- wc -l 2>&1 | grep -c no-header; done`, "1\n0\n0\n"},
		{"part of a sweep", `for a in 1..3 4 2; do agent run -sweep a=$a -resume -o o -- 'echo "{\"k$(({a}/4))\":{a}}"' >&2; done
			cat o/results.csv`,
			"a,status,exit_code,k0,k1,last_line\n1,succeeded,0,1,,\n2,succeeded,0,2,,\n3,succeeded,0,3,,\n4,succeeded,0,,4,\n"},
		{"missing column", `echo a,b | agent run -- echo {2}; echo $?; echo a,b | agent run -rows - -no-header -separator , -- echo {2}
			echo a | agent run -- 'echo {} \{2\}'`, "2\nb\na {2}\n"},
		{"out after cd", `agent run 'in/*/' -o o -- 'cd {} && cp z.txt {out}'; agent run 'in/sub/*' -o o -- 'cp {} "$PWD"/{out}'; cat o/*
			agent run 'in/sub/*' -o p -- true {out} 2>&1 | grep -c 'without a file'`, "5\n5\n1\n"},
		{"append to out", `for c in '' '' ': >{out};'; do agent run 'in/sub/*' -o o -- "$c cat {} >>{out}" 2>&1 | grep -c replaces; done`,
			"0\n1\n0\n"},
		{"old pieces", `mkdir p; for n in 4000 1000; do seq $n >n; agent run n -pipe -max-bytes 8K -resume -- 'cat >p/{#}' 2>&1 |
			grep -o '"p/.*'; done`, "\"p/2\", \"p/3\"\n"},
		{"old targets", `touch a b c; r() { agent run "$@" -resume -- 'cat {} >{}.out' 2>&1 | grep -o '".\.out.*'; }
			r a b c; rm b; r a`, "\"b.out\"\n"},
		{"variable", `r() { agent run 'in/sub/*' -resume -- 'echo ${P:-0} $SSH_TTY; : {}'; }; r; P=1 r; P=1 SSH_TTY=x r; P=2 r`,
			"0\n1\n1\n2\n"},
		{"own stdout", `agent run 'in/sub/*' -j 1 -- cat {} >in/sub/zz; find in/sub -type f | agent run -- cat {} >>in/sub/zz
			cat in/sub/zz`, "5\n5\n"},
		{"pipeline", `mkdir -p ../env/{shims,versions}; e=$(realpath ../env); PATH=$e/shims:$PATH
			printf '#!/bin/sh\n: %s/versions/* %s\n' $e $e >$e/shims/tool; chmod +x $e/shims/tool
			printf 'job "%s" {\n after = [%s]\n shell = "tool; echo >o/f"\n output "o" {}\n}\n' s '' m '"s"' >p.hcl
			agent run p.hcl -o out 2>&1 | grep -c warning
			agent run p.hcl -o out -only s 2>&1 | grep -c 'out/m may be out of date'`, "0\n1\n"},
	})
}
