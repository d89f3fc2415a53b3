package result

import (
	"context"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestSmallFileIsHiddenUntilVerified also covers a link that fails: the file then takes the way of large ones.
func TestSmallFileIsHiddenUntilVerified(t *testing.T) {
	for _, taken := range []bool{false, true} {
		dir, w := t.TempDir(), &fakeRun{}
		w.file("a", "right")
		src := w.source()
		fetch := src.Fetch
		src.Fetch = func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
			if names, err := os.ReadDir(dir + "/" + stagingDir + "/outputs/o"); w.fetched.Load() == 0 && (err != nil || len(names) > 0) {
				t.Errorf("before the first byte: got %v, %v, want no file", names, err)
			}
			if taken {
				if err := os.WriteFile(dir+"/"+stagingDir+"/outputs/o/a", []byte("in the way"), 0o600); err != nil {
					t.Error(err)
				}
			}
			return fetch(ctx, f, p, offset)
		}
		write(t, dir, src)
		if got := tree(t, dir); !slices.Contains(got, "outputs/o/a=right") {
			t.Errorf("name taken = %t: got %q, want the fetched file", taken, got)
		}
	}
}
