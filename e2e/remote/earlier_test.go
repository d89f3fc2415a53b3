package remote

import (
	"os"
	"strings"
	"testing"
)

// testEarlierResults: the files that a repeated command had written for the same items remained among the new ones, without a word.
func (s *site) testEarlierResults(t *testing.T) {
	const (
		setup = `touch a b; echo 'mkdir -p $D; rm -f $D/$1.*; [ $V = none ] || echo $V >$D/$1.$V' >s.sh; export D=qc
			r() { V=$1 remote a b -env V -env D "${@:2}" -- sh s.sh {}; }; `
		two = `tasks did not see 2 earlier results of their items, such as "qc/a.fail", and did not write them again`
	)
	for _, c := range []struct{ name, script, want string }{
		{"other names", `r fail; r pass -q`, two},
		{"nothing, ignored", `echo qc >.gitignore; r fail; r none -resume`, two},
		{"outside the project", `mkdir src; r fail -project src; r pass -project src`, two},
		{"in -o", `for v in fail none; do V=$v remote a b -env V -env D -o qc -- sh s.sh {} {out}; done`, two},
		{"changed item", `r fail; echo 1 >b; r pass`, `1 earlier result of their items, such as "qc/a.fail"`},
		{"same names, sent, or failed", `r fail; r fail; r pass -with qc; echo false >s.sh; r pass`, ""},
		{"beside {out}", `mkdir o; echo 1 >o/z; remote a -o o -- cp {} {out}`, "to read them, send them with -with PATH"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			_, got := s.shell(t, s.newDir(t, s.home), setup+c.script)
			if !strings.Contains(got, c.want) || c.want == "" && strings.Contains(got, "of their items") {
				t.Errorf("got %q, want %q and no other warning of earlier results", got, c.want)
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
