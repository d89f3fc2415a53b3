package ledger

import (
	"os"
	"path/filepath"
	"testing"
)

// FuzzLedger: whatever a file has, a value that is stored afterwards is read again, also after a compaction.
func FuzzLedger(f *testing.F) {
	f.Add([]byte{}, uint64(1))
	f.Add(make([]byte, 5*recordBytes), uint64(7))
	f.Add([]byte("half"), uint64(7))
	f.Fuzz(func(t *testing.T, content []byte, value uint64) {
		path := filepath.Join(t.TempDir(), "ledger")
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		writer, concurrent := New(path), New(path)
		concurrent.IsEmpty()
		writer.Set("a", value)
		if err := writer.Flush(); err != nil {
			t.Fatal(err)
		}
		if err := concurrent.Refresh(); err != nil || concurrent.Get("a") != value {
			t.Errorf("got %d and %v after Refresh, want %d", concurrent.Get("a"), err, value)
		}
		writer.Compact()
		if got := New(path).Get("a"); got != value {
			t.Errorf("got %d after Compact, want %d", got, value)
		}
	})
}
