package journal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRecipesAreCode(t *testing.T) {
	for name, command := range map[string][]string{
		"Makefile": {"make"}, "GNUmakefile": {"sh", "s.sh"}, "a.mk": {"make", "-f", "a.mk"}, "justfile": {"just"},
	} {
		bin, err := filepath.EvalSymlinks(t.TempDir())
		t.Chdir(t.TempDir())
		t.Setenv("PATH", bin)
		tool := filepath.Join(bin, "tool")
		if err := errors.Join(err, os.WriteFile(tool, []byte("#!/bin/sh\n"), 0o755), os.WriteFile("s.sh", []byte("make"), 0o644),
			os.WriteFile(name, []byte("ifeq (a,b)\nendif\nall:\n\t-@tool $<\n"), 0o644)); err != nil {
			t.Fatal(err)
		}
		roles := findCode(Code{Command: command}, Plan{}, false).roles
		for _, path := range []string{name, tool} {
			if _, found := roles[path]; !found {
				t.Errorf("%q: %s is no code", command, path)
			}
		}
	}
}
