//go:build linux

package rmtree_test

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/data/rmtree"
)

// nobody is an unprivileged user; root could delete everything anyway.
const nobody = 65534

// TestMain also runs as the process that deletes files as nobody.
func TestMain(m *testing.M) {
	if dir := os.Getenv("RMTREE_TEST_PATH"); dir != "" {
		if err := rmtree.Tree(dir); err != nil {
			_, _ = os.Stderr.WriteString(err.Error())
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// TestTreeOfReadOnlyDirectories checks that an agent without root permissions deletes the read-only directories of its tasks.
func TestTreeOfReadOnlyDirectories(t *testing.T) {
	top, err := os.MkdirTemp("", "rmtree-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(top)
	outside, tree := filepath.Join(top, "outside"), filepath.Join(top, "tree")
	defer os.Chmod(outside, 0o755) // the test makes it read-only
	for _, dir := range []string{outside, tree + "/mod/deep", tree + "/closed/in"} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(dir+"/f", []byte("x"), 0o444); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(outside, tree+"/mod/link"); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		chown := func(path string, _ fs.DirEntry, err error) error {
			return errors.Join(err, os.Lchown(path, nobody, nobody))
		}
		if err := filepath.WalkDir(top, chown); err != nil {
			t.Fatal(err)
		}
		program := filepath.Join(top, "test")
		if err := os.Link(os.Args[0], program); err != nil { // nobody may lack access to the original path
			data, err := os.ReadFile(os.Args[0])
			if err == nil {
				err = os.WriteFile(program, data, 0o755)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		cmd.Path = program
	}
	for dir, mode := range map[string]fs.FileMode{outside: 0o555, tree + "/mod/deep": 0o555, tree + "/mod": 0o555, tree + "/closed/in": 0,
		tree + "/closed": 0o111} {
		if err := os.Chmod(dir, mode); err != nil {
			t.Fatal(err)
		}
	}
	cmd.Dir, cmd.Env = top, []string{"RMTREE_TEST_PATH=" + tree}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	if _, err := os.Lstat(tree); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the tree is still there: %v", err)
	}
	if st, err := os.Stat(outside); err != nil || st.Mode().Perm() != 0o555 {
		t.Errorf("the target of a link was changed: %v, %v", st, err)
	}
	if err := rmtree.Tree(tree); err != nil {
		t.Errorf("missing tree: got %v, want no error", err)
	}
}
