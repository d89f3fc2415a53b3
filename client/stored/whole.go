package stored

import (
	"os"

	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// OpenWhole opens the file that a part comes from, to be used without a copy. It returns nil unless the part is that whole file, on this
// node's disk. [Files.Open] then reads the part, or explains why it cannot.
func (s *Files) OpenWhole(req *wire.ReadFileRequest, p sheaf.Part) *intact.File {
	if !p.IsWhole() {
		return nil
	}
	f, err := s.OpenUnverified(req)
	if err != nil {
		return nil
	}
	local, isLocal := f.Closer.(*os.File)
	if !isLocal || f.Size != p.Size { // the first file of a pack has no offset either
		_ = f.Close() // only read
		return nil
	}
	return &intact.File{File: local, Size: p.Size, SHA256: p.SHA256, OnCorrupt: f.reader.damaged}
}
