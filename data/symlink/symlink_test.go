package symlink_test

import (
	"errors"
	"testing"

	"github.com/sheaf-run/agent/data/symlink"
)

func TestResolve(t *testing.T) {
	links := map[string]string{
		"l": "d/f", "d/up": "../l", "dir": "d", "deep": "dir/sub/..", "d/sub": "../e/f", "root": "d/..", "self": "self", "a": "b", "b": "a",
		"out": "../x", "d/out": "../../x", "abs": "/d",
	}
	read := func(path string) (string, error) { return links[path], nil }
	for path, want := range map[string]string{
		"f": "f", "l": "d/f", "d/up": "d/f", "dir/f": "d/f", "dir/up": "d/f", "root": ".", "root/f": "f", "nothing/f": "nothing/f",
		"./d//f":  "d/f",
		"deep":    "e", // the parent of d/sub's target, not of the name d/sub
		"dir/sub": "e/f", "dir/..": ".",
	} {
		if got, err := symlink.Resolve(path, read); err != nil || got != want {
			t.Errorf("%q leads to %q, %v; want %q", path, got, err, want)
		}
	}
	for path, want := range map[string]error{"self": symlink.ErrLoop, "a/f": symlink.ErrLoop, "out": symlink.ErrOutside,
		"dir/out": symlink.ErrOutside, "abs": symlink.ErrOutside, "..": symlink.ErrOutside} {
		if got, err := symlink.Resolve(path, read); !errors.Is(err, want) {
			t.Errorf("%q leads to %q, %v; want %v", path, got, err, want)
		}
	}
	failed := errors.New("cannot be read")
	if _, err := symlink.Resolve("f", func(string) (string, error) { return "", failed }); !errors.Is(err, failed) {
		t.Errorf("got %v, want the error of read", err)
	}
}
