package durable

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestFailedAppendIsUndone(t *testing.T) {
	for concurrent, want := range map[string]string{"": "first ", "foreign": "first second foreign"} {
		f, err := os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		if err = errors.Join(err, Append(f, []byte("first "))); err != nil {
			t.Fatal(err)
		}
		err = appendWhole(f, []byte("second "), func() error {
			_, err := f.WriteString(concurrent)
			return errors.Join(err, f.Close(), syscall.EDQUOT)
		})
		if got, _ := os.ReadFile(f.Name()); string(got) != want || !errors.Is(err, syscall.EDQUOT) {
			t.Errorf("got %q and %v, want %q and a full quota", got, err, want)
		}
	}
}
