package workspace

import (
	"maps"
	"testing"
)

// TestLinksLeadNowhere places a link where a live process of the task's user could, between two steps.
func TestLinksLeadNowhere(t *testing.T) {
	for name, step := range map[string]func(t *testing.T, tree *Tree, other string) error{
		"add": func(t *testing.T, tree *Tree, other string) error {
			items := t.TempDir()
			shell(t, items, "mkdir -p a/a; echo item > a/a/b")
			shell(t, tree.Dir(), "rm -r a; ln -s "+other+" a")
			return tree.Add(items)
		},
		"mkdir": func(t *testing.T, tree *Tree, other string) error {
			shell(t, tree.Dir(), "rm -r a; ln -s "+other+" a")
			return tree.Mkdir("a/a/new")
		},
		"reset": func(t *testing.T, tree *Tree, other string) error {
			shell(t, tree.Dir(), "echo changed > a/a/b")
			collect(t, tree)
			shell(t, tree.Dir(), "rm -r a; ln -s "+other+" a")
			return tree.Reset()
		},
		"collect into a link": func(t *testing.T, tree *Tree, other string) error {
			out := t.TempDir()
			shell(t, tree.Dir(), "echo changed > a/a/b; ln -s "+other+" "+out+"/a")
			return tree.Collect(t.Context(), out)
		},
	} {
		t.Run(name, func(t *testing.T) {
			tree, other := newTree(t, newTemplate(t, 0)), t.TempDir()
			shell(t, other, "mkdir a; echo other > a/b")
			want := snapshot(t, other)
			err := step(t, tree, other)
			if got := snapshot(t, other); err == nil || !maps.Equal(got, want) {
				t.Errorf("got the error %v and the other directory %v, want an error and %v", err, got, want)
			}
		})
	}
}
