package journal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestCodeDigestWithoutJoblibCache: the copy of a function that joblib.Memory writes at its first call counted as new code.
func TestCodeDigestWithoutJoblibCache(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, want := range map[string]bool{"cache/joblib/main/f/func_code.py": false, "lib/func_code.py": true, "joblib/a/b.py": true} {
		name = filepath.FromSlash(name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, nil, 0o644)); err != nil {
			t.Fatal(err)
		}
		_, each := CodeDigest(Code{})
		if _, got := each[name]; got != want {
			t.Errorf("%s: got code: %v, want %v", name, got, want)
		}
	}
}
