package copies

import (
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/run/request/requesttest"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/sheaf"
)

// TestUmaskNeedsNoShellInImage: an image may have no shell.
func TestUmaskNeedsNoShellInImage(t *testing.T) {
	plain := requesttest.Work(t, requesttest.Cluster, "-- tool x")
	image := requesttest.Work(t, requesttest.Cluster, "--image debian -- tool x")
	got := []bool{needsUmask(plain, workload.UsualUmask), needsUmask(plain, 0o077), needsUmask(image, 0o077)}
	if want := []bool{false, true, false}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCopyFileContinues(t *testing.T) {
	const content = "0123456789"
	file := sheaf.File{Size: int64(len(content)), SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(content)))}
	for served, isValid := range map[string]bool{content: true, "0123456780": false, "01234": false} {
		threeBytes := func(offset int64) (io.ReadCloser, error) {
			return io.NopCloser(io.LimitReader(strings.NewReader(served[offset:]), 3)), nil
		}
		var got strings.Builder
		if err := copyFile(&got, file, file.Size, threeBytes); (err == nil) != isValid || got.String() != served {
			t.Errorf("got %q and %v, want %q, and success: %t", got.String(), err, served, isValid)
		}
	}
}
