package command

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
)

// TestSnapshotOfNewerServersIsKept: backups stopped once the servers were upgraded.
func TestSnapshotOfNewerServersIsKept(t *testing.T) {
	startDev(t)
	file := filepath.Join(t.TempDir(), "backup")
	wantExit(t, exit.OK, "", "operator", "snapshot", "save", file)
	saved, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	const magic, newerVersion = "SHEAFSTA", 1000
	newer := bytes.Clone(saved[:len(saved)-sha256.Size])
	binary.LittleEndian.PutUint32(newer[bytes.Index(newer, []byte(magic))+len(magic):], newerVersion)
	save := func(checksum [sha256.Size]byte, wantCode int, want string) []byte {
		t.Helper()
		snapshot := append(bytes.Clone(newer), checksum[:]...)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(snapshot) }))
		defer server.Close()
		t.Setenv("SHEAF_ADDR", server.URL)
		wantExit(t, wantCode, want, "operator", "snapshot", "save", file)
		return snapshot
	}
	save([sha256.Size]byte{}, exit.Usage, "not a complete snapshot")
	wantContent(t, file, string(saved))
	wantContent(t, file, string(save(sha256.Sum256(newer), exit.OK, "correct checksum")))
}
