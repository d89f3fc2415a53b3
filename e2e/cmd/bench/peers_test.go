package main

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestMissingPeers: the error names each missing program's package.
func TestMissingPeers(t *testing.T) {
	if err := checkInstalled(peerDependencies, func(string) (string, error) { return "", nil }); err != nil {
		t.Errorf("nothing is missing: %v", err)
	}
	err := checkInstalled(peerDependencies, func(string) (string, error) { return "", exec.ErrNotFound })
	for _, p := range peerDependencies {
		if err == nil || !strings.Contains(err.Error(), p.program) || !strings.Contains(err.Error(), "package "+p.debian) {
			t.Errorf("%s is missing: %v", p.program, err)
		}
	}
	script, err := os.ReadFile("install-peers")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range peerDependencies {
		if !slices.Contains(strings.FieldsFunc(string(script), func(r rune) bool { return strings.ContainsRune(" \n=", r) }), p.debian) {
			t.Errorf("install-peers does not install %s", p.debian)
		}
	}
}

// TestRaftRate checks that the raft benchmark commits entries.
func TestRaftRate(t *testing.T) {
	b := &bench{root: t.TempDir()}
	if rate, err := b.raftRate(t.Context()); err != nil || rate <= 0 {
		t.Errorf("got %v entries per second, %v, want a positive rate", rate, err)
	}
}
