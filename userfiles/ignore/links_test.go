package ignore

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCheckLink(t *testing.T) {
	home, _ := filepath.EvalSymlinks(t.TempDir())
	t.Setenv("HOME", home)
	for _, c := range []struct{ input, target, project, want string }{
		{"p/in", "data/a", "p", ""},
		{"p/in", "p/.git/annex/a", "p", ""},
		{".cache/hub/snapshot", ".cache/hub/blobs/a", "p", ""},
		{"p/in", ".config/tool/a", "p", "in a hidden directory"},
		{"in", ".config/tool/a", ".", "in a hidden directory"},
		{"p/in", "p/.aws/config", "p", "a secret"},
		{"p/in", ".npmrc", "p", "a hidden file"},
		{"p/in", "p/.env", "p", "a secret"},
	} {
		in := func(name string) string { return filepath.Join(home, name) }
		for _, err := range []error{os.MkdirAll(filepath.Dir(in(c.target)), 0o755), os.MkdirAll(in(c.project), 0o755),
			os.WriteFile(in(c.target), nil, 0o644)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := CheckLink(in(c.input), in(c.target), in(c.project)); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
