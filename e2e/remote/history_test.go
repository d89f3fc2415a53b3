package remote

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/harness"
)

// historyTree has items that are files and links, and scripts, so that no command names the files that they use.
const historyTree = `mkdir data sel build ../store; echo a > data/a.txt; echo b > data/b.txt; echo c > ../store/raw
chmod 600 data/b.txt; chmod 444 ../store/raw; ln -s ../data/a.txt sel/a.txt; echo d > linked; ln -s ../linked sel/d.txt
ln -s ../../store/raw sel/c.txt; echo mine > data/a.log; echo old > build/old; echo 5 > tracked.json
git init -q --template=; git add tracked.json
echo 'echo $2 >> ${1%.txt}.log' > item.sh; echo 'echo $1 >> all.db; cat all.db' > all.sh; echo 'cp $1 build/' > copy.sh
echo 'tail -q data/*.n data/*.json *.json build/*.txt 2> /dev/null; true' > read.sh
`

// historySteps are the commands of a history. STEP is their number in it.
var historySteps = []string{
	`agent run ON 'data/*.txt' -- sh item.sh {} STEP`,
	`agent run ON -- sh all.sh STEP`,
	`agent run ON 'sel/*.txt' -- 'sed -i s/^/x/ {}; sed -i s/$/STEP/ {}'`,
	`agent run ON 'data/*.txt' -- 'wc -c < {} > {.}.n'; agent run ON -- sh read.sh`,
	`agent run ON sel/d.txt -- 'echo STEP >> {}'`,
	`agent run ON 'data/*.txt' -- sh copy.sh {}; agent run ON -- sh read.sh`,
	`agent run ON data/a.txt -- sh all.sh {}; agent run ON data/a.txt -- sh all.sh {}`,
	`agent run ON 'sel/[ad].txt' -- 'v=$(cat {}); rm -f {}; echo $v STEP > {}'`,
	`agent run ON 'data/*.txt' -- 'mkdir -m 700 {.}.STEP; cp {} {.}.STEP/'`,
	`echo mine | tee -a data/b.txt >> data/b.log`,
}

// testHistories is testDifferential for several commands in one directory.
func (s *site) testHistories(t *testing.T) {
	const length = 4
	for i := range harness.Scale(len(historySteps)/2, 10*len(historySteps)) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(uint64(seed), 1))
			script := historyTree + "printf '%s\\n' build/ '*.json' " + []string{"", "'*.log' '*.n' '*.db'"}[r.IntN(2)] + " > .gitignore\n"
			for step := range length {
				n := 2*seed + step%2 // consecutive seeds go through all steps, and repeat one
				if step == length-1 {
					n = r.IntN(len(historySteps))
				}
				script += strings.ReplaceAll(historySteps[n%len(historySteps)], "STEP", fmt.Sprint(step)) + " || echo failed\n"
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
