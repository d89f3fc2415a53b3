//go:build unix

package run

import (
	"slices"
	"testing"

	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/items"
)

func TestUmaskNeedsNoShellInImage(t *testing.T) {
	defer func(mask int) { callerUmask = mask }(callerUmask)
	callerUmask = 0o077
	argv := []string{"tool"}
	command, err := cmdline.Parse(argv, &items.List{Kind: items.None}, cmdline.Options{})
	if err != nil {
		t.Fatal(err)
	}
	target := &clusterTarget{Runner: &Runner{command: command}}
	target.setupFlags.image.driver = apptainer
	for _, got := range [][]string{sharedFS{target}.wrap(argv, nil, ""), (&uploads{clusterTarget: target}).applyUmask(argv)} {
		if !slices.Equal(got, argv) {
			t.Errorf("got %q, want %q", got, argv)
		}
	}
}
