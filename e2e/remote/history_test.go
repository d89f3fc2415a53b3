package remote

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

// historyTree has items that are files and links, and scripts, so that no command names the files that they use.
const historyTree = `mkdir data sel build ../store; echo a > data/a.txt; echo b > data/b.txt; echo c > ../store/raw
chmod 600 data/b.txt; chmod 444 ../store/raw; ln -s ../data/a.txt sel/a.txt; echo d > linked; ln -s ../linked sel/d.txt
ln -s ../../store/raw sel/c.txt; echo mine > data/a.log; echo old > build/old; echo 5 > tracked.json
mkdir -p runs/old s/a s/b ../far; echo precious | tee runs/old/m > ../far/m; ln -s runs/old latest; ln -s ../far far
echo 1 | tee m1 s/a/x > s/b/x; ln -s m1 best; ln -s x s/a/l; ln -s x s/b/l; echo 'echo 2 >> m1; cat best; echo 3 >> best' > both.sh
git init -q --template=; git add tracked.json
echo 'echo $2 >> ${1%.txt}.log' > item.sh; echo 'echo $1 >> all.db; cat all.db' > all.sh; echo 'cp $1 build/' > copy.sh
echo 'tail -q data/*.n data/*.json *.json build/*.txt build/*/*.txt 2> /dev/null; true' > read.sh
echo 'mkdir -p v/$1; echo $2 > v/$1/$(ls v/$1 | wc -l).log' > count.sh; echo '[ -e $1.db ] || echo new; echo $2 >> $1.db' > state.sh
mkdir cfg; echo 1 | tee cfg/base.json > cfg/big.json; echo 'cat $1 cfg/base.json; ls cfg' > inherit.sh
`

// historySteps are the commands of a history. STEP is their number in it.
var historySteps = []string{
	`agent run ON 'data/*.txt' -- sh item.sh {} STEP`,
	`agent run ON -- sh all.sh STEP`,
	`agent run ON 'sel/*.txt' -- 'sed -i s/^/x/ {}; sed -i s/$/STEP/ {}'`,
	`agent run ON 'data/*.txt' -- 'wc -c < {} > {.}.n'; agent run ON -ignore build/old -- sh read.sh`,
	`agent run ON sel/d.txt -- 'echo STEP >> {}'`,
	`agent run ON 'data/*.txt' -- sh copy.sh {}; agent run ON -ignore build/old -- sh read.sh`,
	`agent run ON data/a.txt -- sh all.sh {}; agent run ON data/a.txt -- sh all.sh {}`,
	`agent run ON 'sel/[ad].txt' -- 'v=$(cat {}); rm -f {}; echo $v STEP > {}'`,
	`agent run ON 'data/*.txt' -- 'mkdir -m 700 {.}.STEP; cp {} {.}.STEP/'`,
	`agent run ON -- 'cat latest/m; mkdir runs/STEP && ln -sfn runs/STEP latest && echo STEP > latest/m'`,
	`agent run ON -- 'echo 2 >> m1; cat best; echo 3 >> best'; agent run ON -- sh both.sh`,
	`agent run ON 's/*/' -- 'echo STEP >> {}/x; cat {}/l; echo more >> {}/l'`,
	`agent run ON -- 'echo STEP >> far/m; mkdir runs/fSTEP; ln -sfn runs/fSTEP far; echo new > far/m'`,
	`agent run ON 'data/*.txt' -o build/STEP -- cp {} {out}; agent run ON -ignore build/old -- sh read.sh`,
	`agent run ON -- 'echo 1 > STEP.json'; echo edited >> STEP.json; agent run ON -ignore build/old -- sh read.sh`,
	`echo mine | tee -a data/b.txt >> data/b.log`,
	`for v in a b a; do agent run ON -sweep x=1,2 -- sh count.sh {x} $v; done`,
	`for v in a b a; do agent run ON 'data/*.txt' -- sh state.sh {/} $v; done`,
	`for c in base,big big,base,big; do agent run ON -sweep c=$c -resume -- 'sh inherit.sh cfg/{c}.json {#}'; done`,
}

// meanwhile defines a function that runs a command for the items a and b, and resumes it twice. On the cluster, the user makes a change
// while b runs, and may send a signal. The result must be that of a change after the run.
const meanwhile = `meanwhile() ( set -m; mkdir $1; cd $1; change=$2 signal=$3; args=("$4" -j 1 -env SIGNALS -resume --)
	args+=('case {} in */b*) ` + gate + `;; esac; echo {}; '"$5"); shift 5; rm -f $SIGNALS/*
	mkdir -p s/a s/b in ref big; echo old | tee s/{a,b}/{1,2} {in,big}/{a,b}{.txt,.meta,_1.p} ref/{1,2}.r c.ini big/{1..70} > /dev/null
	echo 'cat c.ini' > conf.sh; [ $# != 0 ] || touch $SIGNALS/go
	agent run "$@" "${args[@]}" > $SIGNALS/out & await '[ -e $SIGNALS/started -a -s $SIGNALS/out ]'
	[ $# != 0 ] || wait; eval "$change"; [ $# = 0 -o $signal = none ] || { kill -$signal $!; wait; }; touch $SIGNALS/go; wait
	agent run "$@" "${args[@]}" 2> $SIGNALS/err > $SIGNALS/out; grep -o 'other file changed.*' $SIGNALS/err || cat $SIGNALS/out
	agent run "$@" "${args[@]}" 2>&1 | grep -o '. to run' )
`

// changes have what the user does meanwhile, the items, and the command.
var changes = [][3]string{
	{`echo new | tee s/a/3 > s/b/3`, `s/*/`, `cat {}/*`},
	{`rm s/?/2`, `s/*/`, `cat {}/[0-9] | tee {}/all`},
	{`echo new | tee s/a/1 > s/b/1`, `s/*/`, `cat {}/[0-9]; ln -sfn ../../ref {}/ref`},
	{`echo new > ref/3.r`, `in/*.txt`, `cat ref/*.r`},
	{`echo new | tee in/a_2.p > in/b_2.p`, `in/*.txt`, `cat {.}_*.p`},
	{`echo new | tee big/a_2.p > big/b_2.p`, `big/*.txt`, `cat {.}_*.p`},
	{`echo new | tee in/a.meta > in/b.meta`, `in/*.txt`, `cat {.}.meta | tee {.}.out`},
	{`rm in/?.meta`, `in/*.txt`, `cat {.}.meta || true`},
	{`echo new > c.ini`, `in/*.txt`, `sh conf.sh`},
	{`echo new > in/a.2.txt`, `in/*.txt`, `cat {}`},
	{`true`, `s/*/`, `mkdir -p {}/d; echo 1 > {}/d/new; ln -sfn ../../ref {}/ref`},
}

// testHistories is testDifferential for several commands in one directory.
func (s *site) testHistories(t *testing.T) {
	const length = 4
	for i := range harness.Scale(max((len(historySteps)+1)/2, len(changes)), 10*len(historySteps)) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := seeded.Rand(uint64(seed), 1)
			script := historyTree + "printf '%s\\n' build/ '*.json' " + []string{"", "'*.log' '*.n' '*.db'"}[r.IntN(2)] + " > .gitignore\n"
			for step := range length {
				n := 2*seed + step%2 // consecutive seeds go through all steps, and repeat one
				if step == length-1 {
					n = r.IntN(len(historySteps))
				}
				script += strings.ReplaceAll(historySteps[n%len(historySteps)], "STEP", fmt.Sprint(step)) + " || echo failed\n"
			}
			script += meanwhile
			for n, signal := range []string{"none", []string{"KILL", "INT"}[(seed+seed/len(changes))%2]} {
				c := changes[seed%len(changes)]
				script += fmt.Sprintf("meanwhile ../m%d '%s' %s '%s' '%s' ON \n", n, c[0], signal, c[1], c[2])
			}
			script += `cd ..; rm -rf home work/.git; find . -printf '%p %y %m %l\n' | sort; find . -type f -exec cksum {} + | sort`
			want, stderr := s.shell(t, s.newDir(t, s.home), strings.ReplaceAll(script, " ON ", " "))
			if strings.Contains(want, "failed") {
				t.Fatalf("%s\ngot\n%s%s\nwant success on this machine", script, want, stderr)
			}
			if got, stderr := s.shell(t, s.newDir(t, s.home), strings.ReplaceAll(script, " ON ", " -on cluster ")); got != want {
				t.Errorf("%s\n%s\nstderr:\n%s", script, difference(got, want), stderr)
			}
		})
	}
}
