package remote

import (
	"os"
	"strings"
	"testing"
)

// testEarlierResults: a run says which results and which files of other values its tasks lack, and replaces none of another command.
func (s *site) testEarlierResults(t *testing.T) {
	const setup = `touch a b; echo 'mkdir -p qc; rm -f qc/$1.*; echo >qc/$1.$V' >s.sh
		echo 'mkdir -p v; n=$(ls v | wc -l); echo $1 >v/$n.pt; [ $n != 0 ] || truncate -s 101M v/$n.pt' >count.sh
		r() { V=$1 remote a b -env V "${@:2}" -- sh s.sh {}; }; `
	for _, c := range []struct{ name, script, want string }{
		{"other names", `r fail; r pass -q`, `tasks deleted 2 files that you still have`},
		{"outside the project", `mkdir src; touch cfg; echo 'cat cfg' >src/s; remote a -project src -- sh src/s`, "add -with cfg;"},
		{"beside {out}", `mkdir o; echo 1 >o/z; echo 'cat o/z' >r.sh; remote a -o o -- 'sh r.sh > {out}'`, "add -with o/z;"},
		{"too large", `remote -- sh count.sh a; remote -with v -- sh count.sh b; remote -- sh count.sh c || cat v/1.pt >&2`,
			`"v/0.pt" was not replaced: it did not travel to this task, which began it anew; send it with -with, or remove it` + "\nb\n"},
		{"own, too large", `for i in 1 2; do remote -sweep x=a -- sh count.sh {x}; done`, `wrote them anew: "v/0.pt"`},
		{"large values, finished", `truncate -s 101M big; echo 1 | tee x.ini >y.ini; printf 'f,c\nbig,x.ini\n' >t.csv
			run() { remote -rows t.csv -resume -- 'cat ?.ini >/dev/null; : {f} {c}'; }; run 2>&-; echo a,y.ini >>t.csv; run`,
			"add -with big;"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if _, got := s.shell(t, s.newDir(t, s.home), setup+c.script); !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// testOtherUser: with agents of another user, -shared-fs -o said only "permission denied", and promised to remove what it could not.
func (s *site) testOtherUser(t *testing.T) {
	user := *s
	user.uid = nobody
	if err := os.Chmod(s.Shared, 0o755); err != nil {
		t.Fatal(err)
	}
	copies, got := user.shell(t, user.newDir(t, s.Shared), `echo 1 | tee a >b; remote -shared-fs a b -o out -- cp {} {out}
		remote a b -o out -- cp {} {out} && cat out/a out/b`)
	if want := "1\n1\n"; copies != want {
		t.Errorf("without -shared-fs: got %q and %q, want %q", copies, got, want)
	}
	for _, want := range []string{"the agent runs as another user", "leave out -shared-fs", "only that user or root can remove"} {
		if !strings.Contains(got, want) || strings.Contains(got, "the next run") {
			t.Errorf("got %q, want %q and nothing about the next run", got, want)
		}
	}
}
