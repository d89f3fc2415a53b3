package sharedfs

import (
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/command/run/request/requesttest"
	"github.com/sheaf-run/agent/command/run/workload"
)

func TestPrelude(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("in put", []byte("data\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	w := requesttest.Work(t, requesttest.Cluster, "--shared-fs -- tool x")
	argv := wrap(w, []string{"sh", "-c", "umask; cat; ls a"}, prelude{dirs: []string{"a/b c", "a/d"}, stdin: "in put", umask: 0o077})
	got, err := exec.Command(argv[0], argv[1:]...).Output()
	if want := "0077\ndata\nb c\nd\n"; err != nil || string(got) != want {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}

// TestNoNeedlessShell: an image may have no shell, so its tasks do without the caller's umask.
func TestNoNeedlessShell(t *testing.T) {
	argv := []string{"tool"}
	for flags, umask := range map[string]int{"": workload.UsualUmask, "--image debian": 0o077} {
		w := requesttest.Work(t, requesttest.Cluster, flags+" --shared-fs -- tool x")
		if got := wrap(w, argv, prelude{umask: umask}); !slices.Equal(got, argv) {
			t.Errorf("%q: got %q, want %q", flags, got, argv)
		}
	}
}
