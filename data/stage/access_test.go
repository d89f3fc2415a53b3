package stage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// TestStdinOfUserIsFixed: the user cannot redirect the standard input between the staging and the start.
func TestStdinOfUserIsFixed(t *testing.T) {
	needs.Root(t)
	root, private := t.TempDir(), t.TempDir()
	writeFile(t, root+"/dir/x", "public\n")
	writeFile(t, private+"/x", "secret\n")
	must(t, os.Chmod(root, 0o755))
	src, err := source.Open(root, source.Config{Files: []source.Root{{Path: root}}, User: func() (uint32, error) { return 200610, nil }})
	must(t, err)
	defer src.Close()
	entry, err := src.Stat(t.Context(), "dir/x")
	must(t, err)
	atom := sheaf.Atom{Input: "in", Path: "/in/dir/x", Size: entry.Size, Identity: entry.Identity()}
	tree, err := (&Stager{Stdin: true}).Stage(t.Context(), t.TempDir(), sheaf.Shard{Data: []sheaf.Datum{{Atoms: []sheaf.Atom{atom}}}},
		[]Input{{Name: "in", Mount: "/in", Source: src}})
	must(t, err)
	must(t, os.RemoveAll(root+"/dir"))
	must(t, os.Symlink(private, root+"/dir"))
	if got, err := os.ReadFile(tree.Stdin.Host); string(got) != "public\n" {
		t.Errorf("got %q and %v, want the file that was checked", got, err)
	}
}

// TestModesApplyToTheUser: no way of staging gives a user a file in another's directory.
func TestModesApplyToTheUser(t *testing.T) {
	needs.Root(t)
	const owner, other = 200610, 200611
	root := filepath.Join(t.TempDir(), "hidden", "root")
	writeFile(t, root+"/private/sub/x", "secret\n")
	writeFile(t, root+"/public", "public\n")
	must(t, os.Symlink("private/sub/x", root+"/link"))
	must(t, os.Chown(root+"/private", owner, 0))
	must(t, os.Chmod(root+"/private", 0o750)) // the agent's group does not count
	must(t, os.Chmod(filepath.Dir(root), 0o700))
	for user, want := range map[uint32]sheaf.Class{owner: "", other: sheaf.Denied} {
		check := func(what string, err error) {
			t.Helper()
			if want == "" && err != nil || want != "" && sheaf.ClassOf(err) != want {
				t.Errorf("user %d, %s: got %v, want the class %q", user, what, err, want)
			}
		}
		cfg := source.Config{Files: []source.Root{{Path: root}}, User: func() (uint32, error) { return user, nil }}
		for _, path := range []string{"/private/sub", "/private/sub/x", "/link"} {
			src, err := source.Open(root+path, cfg)
			if check("input "+path, err); err == nil {
				must(t, src.Close())
			}
		}
		src, err := source.Open(root, cfg)
		must(t, err)
		inputs := []Input{{Name: "in", Mount: "/in", Source: src}}
		for _, s := range []Stager{{}, {Links: true}, {Stdin: true}} {
			stage := func(a sheaf.Atom) error {
				a.Input = "in"
				_, err := s.Stage(t.Context(), t.TempDir(), sheaf.Shard{Data: []sheaf.Datum{{Atoms: []sheaf.Atom{a}}}}, inputs)
				return err
			}
			must(t, stage(sheaf.Atom{Path: "/in/public", Size: 7}))
			info, err := os.Stat(root + "/link")
			must(t, err)
			for _, path := range []string{"/in/private/sub/x", "/in/link"} {
				check(path, stage(sheaf.Atom{Path: path, Size: 7, Identity: sheaf.StatIdentity(7, info.ModTime().UnixNano())}))
			}
			if !s.Stdin {
				check("directory", stage(sheaf.Atom{Path: "/in/private", Dir: true}))
				check("all", stage(sheaf.Atom{Path: "/in", Dir: true}))
			}
		}
		f, err := src.Open(t.Context(), "link", "") // for pieces
		if check("open", err); err == nil {
			must(t, f.Close())
		}
		_, err = (&Stager{Links: true}).Whole(t.Context(), inputs)
		check("mount", err)
		_, err = (&Stager{Links: true, Unprivileged: true}).Whole(t.Context(), inputs)
		must(t, err)
		must(t, src.Close())
	}
}

// TestReplacedDirectoryIsRejected: a source is checked once for a run. A link that replaced it, or its parent, led out of the roots.
func TestReplacedDirectoryIsRejected(t *testing.T) {
	for _, replaced := range []string{"/a", "/a/in"} {
		root, outside := t.TempDir(), t.TempDir()
		writeFile(t, root+"/a/in/x", "public\n")
		writeFile(t, outside+"/a/in/x", "secret\n")
		src, err := source.Open(root+"/a/in", source.Config{Files: []source.Root{{Path: root}}})
		must(t, err)
		must(t, os.Rename(root+replaced, root+"/moved"))
		must(t, os.Symlink(outside+replaced, root+replaced))
		inputs := []Input{{Name: "in", Mount: "/in", Source: src}}
		if _, err := (&Stager{Links: true}).Whole(t.Context(), inputs); sheaf.ClassOf(err) != sheaf.Conflict {
			t.Errorf("%s, mounted: got %v, want a conflict", replaced, err)
		}
		all := sheaf.Shard{Data: []sheaf.Datum{{Atoms: []sheaf.Atom{{Input: "in", Path: "/in", Dir: true}}}}}
		for _, s := range []Stager{{}, {Links: true}} {
			if _, err := s.Stage(t.Context(), t.TempDir(), all, inputs); sheaf.ClassOf(err) != sheaf.Conflict {
				t.Errorf("%s, links %t: got %v, want a conflict", replaced, s.Links, err)
			}
		}
		must(t, src.Close())
	}
}
