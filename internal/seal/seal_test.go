package seal

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func keys(t *testing.T, lines ...string) *Keys {
	t.Helper()
	k, err := Parse([]byte(strings.Join(lines, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestSeal(t *testing.T) {
	a, b := NewKey(), NewKey()
	old, both, other := keys(t, a), keys(t, "# newest", b, "", a), keys(t, b)
	value := []byte("correct horse battery staple")
	sealed := old.Seal("ns/name", value)
	if len(sealed) != len(value)+Overhead || bytes.Contains(sealed, value[:8]) {
		t.Fatalf("got %d sealed bytes %q, want the overhead and no plaintext", len(sealed), sealed)
	}
	if again := old.Seal("ns/name", value); bytes.Equal(again, sealed) {
		t.Error("got the same ciphertext twice, want different nonces")
	}
	for _, k := range []*Keys{old, both} {
		if got, err := k.Open("ns/name", sealed); err != nil || !bytes.Equal(got, value) {
			t.Errorf("got %q, %v, want %q", got, err, value)
		}
	}
	if _, err := other.Open("ns/name", sealed); !errors.Is(err, ErrNoKey) {
		t.Errorf("without its key: got %v, want ErrNoKey", err)
	}
	if _, err := old.Open("ns/other", sealed); !errors.Is(err, ErrCorrupt) {
		t.Errorf("with another label: got %v, want ErrCorrupt", err)
	}
	for i := range sealed {
		bad := bytes.Clone(sealed)
		bad[i] ^= 1
		if _, err := old.Open("ns/name", bad); err == nil {
			t.Errorf("byte %d flipped: got no error, want one", i)
		}
	}
	for n := range len(sealed) {
		if _, err := old.Open("ns/name", sealed[:n]); err == nil {
			t.Errorf("truncated to %d bytes: got no error, want one", n)
		}
	}
	if KeyID(sealed) != old.Newest() || KeyID(both.Seal("x", value)) != other.Newest() || KeyID([]byte("x")) != "" {
		t.Error("got unexpected key IDs, want that of the sealing key")
	}
}

func TestKeyFiles(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "server", "secrets.key")
	created, err := LoadOrCreate(path)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got a key file with mode %v, %v, want 0600", info.Mode(), err)
	}
	again, err := LoadOrCreate(path)
	if err != nil || again.Newest() != created.Newest() {
		t.Errorf("second start: got another key, %v, want the same", err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "server", ".key-*")); err != nil || len(left) > 0 {
		t.Errorf("got leftover files %v, %v, want none", left, err)
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadOrCreate(path); err == nil || !strings.Contains(err.Error(), "other users can read it") {
		t.Errorf("group-readable key: got %v, want an error about its mode", err)
	}
	good := NewKey()
	for name, data := range map[string]string{
		"empty": "", "only a comment": "# none\n", "short": good[:20], "no base64": strings.Repeat("!", 44), "twice": good + "\n" + good,
		"a directory": "",
	} {
		path := filepath.Join(dir, strings.ReplaceAll(name, " ", "-"))
		if name == "a directory" {
			if err := os.Mkdir(path, 0o700); err != nil {
				t.Fatal(err)
			}
		} else if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Load(path)
		if err == nil {
			t.Errorf("%s: got no error, want one", name)
		} else if strings.Contains(err.Error(), good[:16]) {
			t.Errorf("%s: got %v, want an error without the key", name, err)
		}
	}
	if _, err := Load(filepath.Join(dir, "nowhere")); err == nil || !strings.Contains(err.Error(), "nowhere") {
		t.Errorf("missing file: got %v, want an error with its path", err)
	}
}

func FuzzOpen(f *testing.F) {
	k, err := Parse([]byte(NewKey()))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(k.Seal("a", []byte("value")))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, sealed []byte) {
		if got, err := k.Open("b", sealed); err == nil {
			t.Errorf("%x: got %q, want an error", sealed, got)
		}
	})
}
