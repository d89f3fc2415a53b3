package run

import "testing"

func TestOrder(t *testing.T) {
	const numbers = `mkdir n; for i in p_{1,2,10} q_{1,2,10}; do echo $i > n/$i; done
		g() { agent run "$@" -group-by '(.)_' -- cat {} 2>>err | xargs; }; `
	runScenarios(t, []scenario{
		{"groups", numbers + `ls -v n/* | g; ls n/* | g; g n/q_2 n/p_2 n/q_1 n/p_1; g 'n/*_2' 'n/*_1'; cat err`,
			"p_1 p_2 p_10 q_1 q_2 q_10\np_1 p_10 p_2 q_1 q_10 q_2\nq_2 q_1 p_2 p_1\np_2 p_1 q_2 q_1\n"},
		{"unsorted group", numbers + `printf 'n/%s\n' p_1 q_2 q_1 p_2 | g; grep -c 'group "q"\|| sort' err`, "p_1 p_2 q_2 q_1\n2\n"},
		{"partly deleted groups", numbers + `r() { agent run 'n/*_1' 'n/*_2' 'n/*_10' -resume -group-by '(.)_' -- 'cat {}; rm {3}'; }
			r > /dev/null; r 2>&1 | grep -c '6 of 6'`, "1\n"},
		{"batches", numbers + `agent run n/q_2 'n/p*' -n 2 -- echo {}`, "n/q_2 n/p_1\nn/p_10 n/p_2\n"},
		{"locale", `mkdir loc t bin; localedef -i en_US -f UTF-8 loc/en_US.UTF-8; export LOCPATH=$PWD/loc LC_ALL=en_US.UTF-8
			for n in annex Body cover; do echo $n > t/d_$n; done; r() { agent run "$@" | xargs; }
			bash -c 'cat t/*' | xargs; r 't/*' -- cat; r 't/{d_c,}*' -- cat; ls t/* | r -group-by d_ -- cat {} 2>&1
			LC_ALL= LC_COLLATE=C LANG=$LC_ALL r 't/*' -- cat
			ln -s /bin/false bin/sort; PATH=$PWD/bin:$PATH r 't/*' -- cat
			r 't/*' -resume -- 'cat {}; rm {}'; echo Buch > t/d_Buch; r 't/*' -resume -- 'cat {}; rm {}'`,
			"annex Body cover\nannex Body cover\ncover annex Body\nannex Body cover\nBody annex cover\nBody annex cover\n" +
				"annex Body cover\nannex Body Buch cover\n"},
	})
}

func TestPathsRelativeToOut(t *testing.T) {
	runScenarios(t, []scenario{
		{"computed", `for c in '> {out}' '; touch {out}'; do
			agent run in/sub/z.txt -o o -- "realpath --relative-to={out//} {} $c" 2>&1 | grep -c 'too many'; done`, "1\n1\n"},
		{"deep", `agent run in/sub/z.txt -o a/b/c/d/e/f -- 'echo ../../../../../../{} > {out}' 2>&1`, ""},
		{"links", `agent run 'in/**/z.txt' -o o -- ln -sr {} {out} 2>&1; readlink o/sub/z.txt
			agent run in/sub/z.txt -o p -- ln -sr later {out} 2>&1 | grep -c 'too many'`, "../../in/sub/z.txt\n1\n"},
	})
}
