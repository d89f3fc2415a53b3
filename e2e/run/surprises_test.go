package run

import (
	"strings"
	"testing"
)

// TestNoSilentSurprises: what would lose, repeat or misplace data works as expected, or is reported.
func TestNoSilentSurprises(t *testing.T) {
	runScenarios(t, []scenario{
		{"repeated first line", `seq 20000 | sed 's/^/chr1\t/' >a.tsv; (printf 'id\tn\n'; cat a.tsv) >b.tsv
			for args in a.tsv 'a.tsv -header 1' b.tsv; do agent run $args -pipe -- wc -l >/dev/null 2>log
				echo $(grep -c 'is repeated in each piece' log) $(grep -c 'begins with its header' log); done`, "1 0\n0 0\n0 0\n"},
		{"quiet pipeline", `printf 'job "%s" {\n shell = "%s"\n}\n' a 'echo hello' b 'exit 7' >p.hcl
			agent run -q p.hcl 2>log; grep -c -m1 'exit code 7' log`, "hello\n1\n"},
		{"test under pipefail", `t='cat in/sub/* | grep -q 5 && echo yes'; f() { cat $1 | head -1 || echo no; }; export -f f
			printf 'job "j" {\n shell = "%s"\n}\n' "$t" >p.hcl; r() { agent run "$@" 2>&1 | grep -o 'pipeline with "[^"]*"'; }
			r 'in/sub/*' -- 'grep 5 {} | cat || echo no'; r 'in/sub/*' -- f; echo "$t" | r -- {}; r p.hcl; r -- bash -c "$t"`,
			"pipeline with \"grep 5 {}\"\npipeline with \"head -1\"\n" + strings.Repeat("pipeline with \"grep -q 5\"\n", 2)},
		{"part of a sweep", `for a in 1..3 4 2; do agent run -sweep a=$a -resume -o o -- 'echo "{\"k$(({a}/4))\":{a}}"' >&2; done
			cat o/results.csv`,
			"a,status,exit_code,k0,k1,last_line\n1,succeeded,0,1,,\n2,succeeded,0,2,,\n3,succeeded,0,3,,\n4,succeeded,0,,4,\n"},
		{"missing column", `echo a,b | agent run -- echo {2}; echo $?; echo a,b | agent run -rows - -no-header -separator , -- echo {2}
			echo a | agent run -- 'echo {} \{2\}'`, "2\nb\na {2}\n"},
		{"out after cd", `agent run 'in/*/' -o o -- 'cd {} && cp z.txt {out}'; agent run 'in/sub/*' -o o -- 'cp {} "$PWD"/{out}'; cat o/*
			agent run 'in/sub/*' -o p -- true {out} 2>&1 | grep -c 'without a file'`, "5\n5\n1\n"},
		{"append to out", `for c in '' '' ': >{out};'; do agent run 'in/sub/*' -o o -- "$c cat {} >>{out}" 2>&1 | grep -c replaces; done`,
			"0\n1\n0\n"},
		{"variable", `r() { agent run 'in/sub/*' -resume -- 'echo ${P:-0} $SSH_TTY; : {}'; }; r; P=1 r; P=1 SSH_TTY=x r; P=2 r`,
			"0\n1\n1\n2\n"},
		{"other variables", `r() { agent run 'in/sub/*' -resume -- 'echo $((N*4)) $A_TOKEN; : {}' 2>err; grep -o 'ran: [^;]*' err; }
			N=1 A_TOKEN=a r; N=2 A_TOKEN=a r; N=2 A_TOKEN=b X=1 r`, "4 a\n8 a\n8 a\nran: A_TOKEN, X\n"},
		{"pipeline variables", `echo 'job "a" { shell = "echo $T" }' >p.hcl; r() { agent run p.hcl 2>err; grep -o 'ran: [^;]*' err; }
			T=1 r; T=2 r; T=2 X=1 r`, "1\n2\n2\nran: X\n"},
		{"files in cells", `mkdir ../i; printf 'p,l\n../i/g,"../i/a,../i/b"\n' >s.csv; touch ../i/{g.1,a,b}
			for f in a a g.1 b other; do echo >>../i/$f
			agent run -rows s.csv -resume -- 'cat {p}.1 $(echo {l} | tr , " ") >&2; echo >>../n'; wc -l <../n; done`, "1\n2\n3\n4\n4\n"},
		{"files in cells without a trace", `mkdir ../i; printf 'p,l\n../i/g,"../i/a,../i/b"\n' >s.csv; touch ../i/{g.1,a,b}
			for f in a a g.1 b other; do echo >>../i/$f
			agent run -rows s.csv -resume -no-trace -- ': {p} {l}; echo >>../n'; wc -l <../n; done`, "1\n2\n3\n4\n4\n"},
		{"foreign table", `mkdir o; echo mine >o/results.csv; for c in 1 1,2 3; do agent run -sweep C=$c -o o -- echo {C} >&2; done
			tail -qn1 o/kept-*/results.csv`, "mine\n2,succeeded,0,2\n"},
		{"hidden path", `for c in 'md5sum {out} >{out}.md5' 'cd {out//} && md5sum {out/} >{out/}.md5'; do
			agent run 'in/sub/*' -o o -- "cp {} {out}; $c" 2>&1 | grep -c temporary; done; cd o; md5sum -c *.md5`, "1\n0\nz.txt: OK\n"},
		{"hidden path in archives",
			`r() { agent run 'in/sub/*' -o o -- "mkdir {out}.d; seq 30000 >{out}.d/n; $1" 2>&1 | grep -c temporary; }
			r 'touch {out}.d/{1..20}.x; d={out}.d; tar cf {out}.tar $d'; for c in z j J; do r "d={out}.d; tar c${c}f {out}.t \$d"; done
			r 'zip -qr {out}.zip {out}.d'; r 'tar c {out}.d | base64 >{out}'; r '(seq 30000; echo {out}) >{out}'
			r ': 7z a -spf {out}.7z {out}.d'; r ': 7z a {out}.7z {out}.d'
			r '(echo "CL:sort -o {out}"; seq 30000) | gzip >{out}.bam'; r 'tar -C {out//} -czf {out}.tgz {out/}.d'; tar tf o/*.tgz`,
			"1\n1\n1\n1\n1\n1\n1\n1\n0\n0\n0\nz.txt.d/\nz.txt.d/n\n"},
		{"hidden path elsewhere", `mkdir l; for c in 'ln -s {out} l/{}' '[ {} -lt 5 ] || echo {out} >{out}'; do
			seq 5 | agent run -j 1 -o o -- ": >{out}; $c" 2>&1 | grep -o '".*" .* temporary'; done`,
			"\"l/1\" is a link to the temporary\n\"o/5\" contains the temporary\n"},
		{"hidden path in a later kind of file", `seq 9 | agent run -j 1 -o o -- 'echo >{out}
			[ {} != 1 ] || seq -f {out}_%g 1000 | xargs touch; [ {} != 9 ] || md5sum {out} >{out}.md5' 2>&1 |
			grep -o '".*" .* temporary'`, "\"o/9.md5\" contains the temporary\n"},
		{"links below **", `mkdir -p r/{m/d,.h,e} x/y; touch r/{m/d,.h}/f x/{y/,}f; ln -s m r/a; ln -s m/d r/z; ln -s .h r/h; ln -s e r/e2
			ln -s ../x/y r/o; ln -s ../x r/p; ln -s ../x r/q; agent run 'r/**/f' -- echo 2>err; grep -o '[0-9] link.*' err`,
			"r/h/f\nr/m/d/f\nr/o/f\nr/p/f\n" + `4 links to what it has under another name: "r/a/" "r/p/y/" "r/q/" "r/z/"` + "\n" +
				`2 links out of its directory, where find would not look: "r/o/" "r/p/"` + "\n"},
		{"appended stdout", `r() { agent run 'in/sub/*' -resume -- cat 2>../err; grep -c 'instead of >>' ../err >&3; }; exec 3>&1
			r >>../a; r >>../a; r >../a; r >>../b`, "0\n1\n0\n0\n"},
		{"out after a prefix", `echo 'cp $1 ./$2' >s; echo 'install -D $1 ./$2' >t
			for c in 's {} {out}' 't {} {out}' 's {} ./{out}'; do
			agent run 'in/sub/*' -o o -- sh $c 2>&1 | grep -c 'program puts.*is relative'; done
			agent run "file://$PWD/in/sub/*" -o p -- sh s {} ./{out}; cat o/* p/*`, "1\n1\n0\n5\n5\n"},
		{"only failed after a change", `echo >a; touch b; r() { agent run a b "$@" -- test -s {} 2>&1 | grep -o '; .* changed'; }
			r; r -only-failed; echo >>a; r -only-failed`, `; "a" changed` + "\n"},
		{"paths in a configuration", `mkdir ../{a,b,c}; touch ../{a,b,c}/{x,y}; printf 'ref: %s\ndir: ../b\n' $(realpath ../a/x) >c.yml
			echo ../c/x >list; echo 'cat $(sed -n "s/ref: //p" $1) $(sed -n "s/dir: //p" $1)/x $(cat $2) >&2; echo >>../n' >s
			r() { agent run list -resume -- sh s c.yml {}; wc -l <../n; }
			r; r; for f in {a,b,c}/y {a,b,c}/x; do echo 1 >../$f; r; done`, "1\n1\n1\n1\n1\n2\n3\n4\n"},
		{"beside the items' directory", `mkdir -p ../d/{images,labels,other}/t; touch ../d/{images,labels,other}/t/{1,2}
			echo 'cat "${1/images/labels}"; echo ${1##*/} >>../ran' >m.sh
			r() { : >../ran; agent run '../d/images/t/*' -resume -- bash m.sh >&2; echo ran $(sort ../ran); }
			r; for d in other labels; do echo 1 >../d/$d/t/1; r; done`, "ran 1 2\nran\nran 1\n"},
		{"binary pieces", `tar czf a.tgz in; agent run a.tgz -pipe -- true 2>&1 | grep -c 'tar is a binary'
			agent run a.tgz -pipe -records lines -- wc -c >&2; echo $?`, "1\n0\n"},
		{"own stdout", `agent run 'in/sub/*' -j 1 -- cat {} >in/sub/zz; find in/sub -type f | agent run -- cat {} >>in/sub/zz
			cat in/sub/zz`, "5\n5\n"},
		{"pipeline", `mkdir -p ../env/{shims,versions}; e=$(realpath ../env); PATH=$e/shims:$PATH
			printf '#!/bin/sh\n: %s/versions/* %s\n' $e $e >$e/shims/tool; chmod +x $e/shims/tool
			printf 'job "%s" {\n after = [%s]\n shell = "tool; echo >o/f"\n output "o" {}\n}\n' s '' m '"s"' >p.hcl
			agent run p.hcl -o out 2>&1 | grep -c warning
			agent run p.hcl -o out -only s 2>&1 | grep -c 'out/m may be out of date'`, "0\n1\n"},
	})
}
