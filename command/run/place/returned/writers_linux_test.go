package returned

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestOpenFileIsKept: a returned file took the place of an open one, whose later writes were lost.
func TestOpenFileIsKept(t *testing.T) {
	for _, c := range []struct {
		name, open, returned string
		flags                int
		mapped, kept         bool
	}{
		{name: "log", open: "db", returned: "db", flags: os.O_WRONLY | os.O_APPEND, kept: true},
		{name: "mapping", open: "db", returned: "db", flags: os.O_RDWR, mapped: true, kept: true},
		{name: "journal", open: "db-wal", returned: "db", flags: os.O_RDWR, kept: true},
		{name: "database of a new journal", open: "db", returned: "db-journal", flags: os.O_RDWR, kept: true},
		{name: "reader", open: "db", returned: "db", flags: os.O_RDONLY},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := submit(t, map[string]string{"db": "old", "db-wal": "old"})
			f, err := os.OpenFile(c.open, c.flags, 0)
			must(t, err)
			defer func() { _ = f.Close() }()
			if c.mapped {
				data, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_WRITE, unix.MAP_SHARED)
				must(t, errors.Join(err, f.Close()))
				defer func() { must(t, unix.Munmap(data)) }()
			}
			_, err = r.Check(Task{}, []File{download(t, c.returned, "new")})
			if _, kept := errors.AsType[*KeptError](err); kept != c.kept {
				t.Errorf("got %v, want it kept: %v", err, c.kept)
			}
		})
	}
}

// TestOpenFileWithTheSameContent: it was replaced although nothing had to be.
func TestOpenFileWithTheSameContent(t *testing.T) {
	r := submit(t, map[string]string{"log": "old"})
	f, err := os.OpenFile("log", os.O_WRONLY, 0)
	must(t, err)
	defer func() { must(t, f.Close()) }()
	same := download(t, "log", "old")
	same.SHA256 = fmt.Sprintf("%x", sha256.Sum256([]byte("old")))
	if moves, err := r.Check(Task{}, []File{same}); len(moves) > 0 || err != nil {
		t.Errorf("got %v, %v, want no move and no error", moves, err)
	}
}
