package remote

import "testing"

// testNumbers: the tasks of a resumed run have the index and the count of a run from nothing.
func (s *site) testNumbers(t *testing.T) {
	for name, flag := range map[string]string{"copies": "", "shared": "-shared-fs"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, stderr := s.shell(t, s.newDir(t, s.Shared), `for n in 2 3; do touch $n.in
				remote `+flag+` '*.in' -resume -o o -- 'v=SHEAF_PARTITION; printenv ${v}_INDEX ${v}_COUNT > {out}'; done; cat o/3.in`)
			if want := "1\n2\n"; got != want {
				t.Errorf("got %q and %q, want %q", got, stderr, want)
			}
		})
	}
}
