package secret

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

func newTestSet(t *testing.T, values ...string) *Set {
	t.Helper()
	job := &sheaf.Job{}
	var received []*wire.SecretValue
	for i, v := range values {
		name := string(rune('a' + i))
		job.Task.Secrets = append(job.Task.Secrets, sheaf.TaskSecret{Name: name, File: "/secrets/" + name})
		received = append(received, &wire.SecretValue{Name: name, Value: []byte(v)})
	}
	s, err := NewSet(job, received)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestMask(t *testing.T) {
	key := "-----BEGIN KEY-----\nabcdefghijkl\nshort\nmnopqrstuvwx\n-----END KEY-----\n"
	for _, c := range []struct {
		values     []string
		text, want string
	}{
		{nil, "nothing here", "nothing here"},
		{[]string{"hunter2hunter2"}, "say hunter2hunter2!", "say ***!"},
		{[]string{"hunter2hunter2\n"}, "hunter2hunter2", "***"},
		{[]string{"hunter2hunter2"}, "hunter2hunter", "hunter2hunter"},
		{[]string{"hunter2hunter2"}, "hunter2hunter2hunter2hunter2", "***"},
		{[]string{"hunter2hunter2"}, "hunter2hunter2 hunter2hunter2", "*** ***"},
		{[]string{"hunter2hunter2"}, "hunter2hunter2hunter2", "***"},
		{[]string{"hunter2"}, "hunter2", "***"},
		{[]string{"", "\n"}, "a\n", "a\n"},
		{[]string{"aaaaaaaa"}, strings.Repeat("a", 1000) + "b", "***b"},
		{[]string{"abcdefgh", "cdefghij"}, "xabcdefghijx", "x***x"},
		{[]string{"abcdefgh", "xxabcdefghxx"}, "xxabcdefghxx-xxabcdefghx", "***-xx***x"},
		{[]string{"abcdefgh", "bcdefghi", "abcdefg\xff"}, "abcdefg\xffabcdefghi", "******"},
		{[]string{key}, key, "***\n"},
		{[]string{key}, "abcdefghijkl short mnopqrstuvwx", "*** short ***"},
	} {
		s := newTestSet(t, c.values...)
		if got := s.Mask(c.text); got != c.want {
			t.Errorf("%q with secrets %q: got %q, want %q", c.text, c.values, got, c.want)
		}
		for n := 1; n <= 5; n++ { // the same in pieces
			k := s.Masker(true)
			var got []byte
			for piece := range slices.Chunk([]byte(c.text), n) {
				got = append(got, k.Write(piece)...)
			}
			if got = append(got, k.Flush()...); string(got) != c.want {
				t.Errorf("%q with secrets %q in pieces of %d: got %q, want %q", c.text, c.values, n, got, c.want)
			}
		}
	}
}

// TestShortSecretsStayInStdout: stdout is a result, and a few bytes may occur there by chance.
func TestShortSecretsStayInStdout(t *testing.T) {
	s := newTestSet(t, "1234", "hunter2hunter2")
	for isStderr, want := range map[bool]string{true: "*** ***.", false: "1234 ***."} {
		k := s.Masker(isStderr)
		if got := string(k.Write([]byte("1234 hunter2hunter2."))) + string(k.Flush()); got != want {
			t.Errorf("stderr = %t: got %q, want %q", isStderr, got, want)
		}
	}
}

// TestMaskerMemoryIsBounded: masking an endless stream takes no more memory than its secrets, whatever the content.
func TestMaskerMemoryIsBounded(t *testing.T) {
	for _, text := range []string{"a", "ab", "aaaaaaab"} {
		k := newTestSet(t, "aaaaaaaa", "abababababab", "aaaaaaab").Masker(true)
		for range 100_000 {
			k.Write([]byte(text))
			if len(k.held) > 32 || len(k.hidden) > 32 {
				t.Fatalf("%q: got %d bytes and %d spans buffered, want at most 32", text, len(k.held), len(k.hidden))
			}
		}
	}
}

// FuzzMask compares the masker with a plain search over texts of few letters.
func FuzzMask(f *testing.F) {
	f.Add(uint64(1), uint64(2))
	f.Fuzz(func(t *testing.T, a, b uint64) {
		r := rand.New(rand.NewPCG(a, b))
		word := func(n int) []byte {
			w := make([]byte, n)
			for i := range w {
				w[i] = "ab"[r.IntN(2)]
			}
			return w
		}
		var values [][]byte
		for range 1 + r.IntN(4) {
			values = append(values, word(minMasked+r.IntN(4)))
		}
		text := word(r.IntN(200))
		hidden := make([]bool, len(text))
		for _, v := range values {
			for i := range text {
				if bytes.HasPrefix(text[i:], v) {
					for j := range v {
						hidden[i+j] = true
					}
				}
			}
		}
		var want []byte
		for i, c := range text {
			if !hidden[i] {
				want = append(want, c)
			} else if i == 0 || !hidden[i-1] {
				want = append(want, replacement...)
			}
		}
		k := Masker{m: newMatcher(values)}
		var got []byte
		for rest := text; len(rest) > 0; {
			n := 1 + r.IntN(len(rest))
			got, rest = append(got, k.Write(rest[:n])...), rest[n:]
		}
		got = append(got, k.Flush()...)
		// Adjacent secrets have a mark each.
		if got = marks.ReplaceAll(got, []byte(replacement)); !bytes.Equal(got, want) {
			t.Errorf("%q with secrets %q: got %q, want %q", text, values, got, want)
		}
	})
}

var marks = regexp.MustCompile(`(\*\*\*)+`)

func TestSetIsChecked(t *testing.T) {
	job := &sheaf.Job{Task: sheaf.Task{Secrets: []sheaf.TaskSecret{{Name: "a", Env: "Z"}, {Name: "b", Env: "A"}},
		Config: map[string]any{sheaf.RegistrySecret: "r"}}}
	value := func(name, v string) *wire.SecretValue { return &wire.SecretValue{Name: name, Value: []byte(v)} }
	if _, err := NewSet(job, []*wire.SecretValue{value("a", "x"), value("b", "y")}); err == nil {
		t.Error("missing secret: got no error, want one")
	}
	if _, err := NewSet(job, []*wire.SecretValue{value("a", "x\x00y"), value("b", "y"),
		value("r", "u:p")}); sheaf.ClassOf(err) != sheaf.Invalid || strings.Contains(err.Error(), "y\"") {
		t.Errorf("a NUL in a variable: got %v, want invalid, without the value", err)
	}
	s, err := NewSet(job, []*wire.SecretValue{value("a", "${x}"), value("b", "y=z"), value("r", "u:p")})
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Env([]string{"B=1", "Y=2"}); !slices.Equal(got, []string{"A=y=z", "B=1", "Y=2", "Z=${x}"}) {
		t.Errorf("got environment %q, want the secrets added in order", got)
	}
	if got := s.Registry(&job.Task); string(got) != "u:p" {
		t.Errorf("got credentials %q, want u:p", got)
	}
}

func TestFiles(t *testing.T) {
	owner := t.TempDir() // unique, also among runs of this test
	f := NewFiles(owner)
	if f.dir == "" {
		t.Fatal("this machine has no tmpfs at /run or /dev/shm")
	}
	t.Cleanup(func() { os.RemoveAll(f.dir) })
	task := &sheaf.Task{Secrets: []sheaf.TaskSecret{{Name: "a", File: "/secrets/a"}, {Name: "b", File: "/secrets/b"},
		{Name: "a", File: "/etc2/x/a.pem"}, {Name: "b", Env: "B"}}}
	s, err := NewSet(&sheaf.Job{Task: *task}, []*wire.SecretValue{{Name: "a", Value: []byte("one")}, {Name: "b", Value: []byte("two")}})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second call changes nothing
		mounts, err := f.Write("run", task, s)
		if err != nil || len(mounts) != 2 || mounts[0].Target != "/etc2/x" || mounts[1].Target != "/secrets" {
			t.Fatalf("got mounts %v, %v, want /etc2/x and /secrets", mounts, err)
		}
		for path, want := range map[string]string{mounts[0].Source + "/a.pem": "one", mounts[1].Source + "/a": "one",
			mounts[1].Source + "/b": "two"} {
			b, err := os.ReadFile(path)
			if err != nil || string(b) != want {
				t.Errorf("%s: got %q, %v, want the secret", path, b, err)
			}
			if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o400 {
				t.Errorf("%s: got %v, %v, want mode 0400", path, info.Mode(), err)
			}
		}
		for _, m := range mounts {
			if !m.ReadOnly || !m.Secret || inMemory(m.Source) != nil {
				t.Errorf("got mount %v, want a read-only secret in memory", m)
			}
		}
	}
	if info, err := os.Stat(f.dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("got mode %v, %v, want 0700", info.Mode(), err)
	}
	if _, err := f.Write("other", task, s); err != nil {
		t.Fatal(err)
	}
	if err := NewFiles(owner).Clean(func(run sheaf.RunID) bool { return run == "other" }); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(f.dir); err != nil || len(left) != 1 || left[0].Name() != "other" {
		t.Errorf("after a restart: got %v, %v, want only the kept run", left, err)
	}
	if err := f.Remove("other"); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(f.dir); !os.IsNotExist(err) {
		t.Errorf("got %v, want the directory removed", err)
	}
}

// TestForeignDirectoryIsRejected: if everybody may write to the parent, a directory or link that somebody else created
// first is not used.
func TestForeignDirectoryIsRejected(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "sheaf-test-*")
	if err != nil || inMemory(dir) != nil {
		t.Fatal("this machine has no tmpfs at /dev/shm", err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	task := &sheaf.Task{Secrets: []sheaf.TaskSecret{{Name: "a", File: "/secrets/a"}}}
	s := newTestSet(t, "value of a")
	for desc, create := range map[string]func(path string) error{
		"a link":                    func(path string) error { return os.Symlink(t.TempDir(), path) },
		"a directory open to all":   func(path string) error { return os.Mkdir(path, 0o755) },
		"a file":                    func(path string) error { return os.WriteFile(path, nil, 0o600) },
		"a mount point of no tmpfs": func(path string) error { return os.Symlink("/proc", path) },
	} {
		f := &Files{dir: filepath.Join(dir, "x")}
		if err := create(f.dir); err != nil {
			t.Fatal(err)
		}
		if mounts, err := f.Write("r", task, s); err == nil {
			t.Errorf("%s: got mounts %v, want an error", desc, mounts)
		}
		if err := os.RemoveAll(f.dir); err != nil {
			t.Fatal(err)
		}
	}
	var st unix.Statfs_t
	if err := unix.Statfs(t.TempDir(), &st); err == nil && st.Type != unix.TMPFS_MAGIC {
		f := &Files{dir: filepath.Join(t.TempDir(), "x")}
		if mounts, err := f.Write("r", task, s); err == nil {
			t.Errorf("directory on a disk: got mounts %v, want an error", mounts)
		}
	}
	if _, err := (&Files{}).Write("r", task, s); sheaf.ClassOf(err) != sheaf.Unavailable {
		t.Errorf("no memory file system: got %v, want unavailable", err)
	}
}

func TestFileNamedLikeATemporaryOne(t *testing.T) {
	f := NewFiles(t.TempDir())
	t.Cleanup(func() { os.RemoveAll(f.dir) })
	task := &sheaf.Task{Secrets: []sheaf.TaskSecret{{Name: "a", File: "/secrets/key.new"}, {Name: "a", File: "/secrets/key"}}}
	s, err := NewSet(&sheaf.Job{Task: *task}, []*wire.SecretValue{{Name: "a", Value: []byte("one")}})
	if err != nil {
		t.Fatal(err)
	}
	mounts, err := f.Write("run", task, s)
	if err != nil {
		t.Fatal(err)
	}
	if entries, err := os.ReadDir(mounts[0].Source); len(entries) != 2 {
		t.Errorf("got %v, %v, want both files", entries, err)
	}
}

func TestCleanFollowsNoLink(t *testing.T) {
	target := t.TempDir()
	f := &Files{dir: filepath.Join(t.TempDir(), "link")}
	if err := errors.Join(os.Mkdir(target+"/run", 0o700), os.Symlink(target, f.dir)); err != nil {
		t.Fatal(err)
	}
	err := errors.Join(f.Clean(func(sheaf.RunID) bool { return false }), f.Remove("run"))
	if _, statErr := os.Stat(target + "/run"); err != nil || statErr != nil {
		t.Errorf("got %v, %v, want the link's target unchanged", err, statErr)
	}
}
