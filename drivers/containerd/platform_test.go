package containerd

import (
	"testing"

	"github.com/containerd/platforms"
)

func TestPlatformMatcher(t *testing.T) {
	m := newPlatformMatcher(platforms.MustParse("linux/amd64"), []string{"v2"})
	for name, want := range map[string]bool{
		"linux/amd64": true, "linux/amd64/v1": true, "linux/amd64/v2": true, "linux/386": true,
		"linux/amd64/v3": false, "linux/arm64": false,
	} {
		if got := m.Match(platforms.MustParse(name)); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	if !m.Less(platforms.MustParse("linux/amd64"), platforms.MustParse("linux/amd64/v2")) {
		t.Error("got v2 preferred, want the level that every node has")
	}
}
