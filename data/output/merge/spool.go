package merge

import (
	"io"
	"os"

	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/sheaf"
)

// maxBufferedParts is how many bytes of a file's parts are held in memory: about 400 parts. A file may be joined from
// all partitions of a run.
const maxBufferedParts = 64 << 10

// spool collects the parts of a file as items of a JSON array. The file's size comes before its parts but is known
// only after the last one. Parts that exceed the memory limit go to an unnamed temporary file.
type spool struct {
	dir      string
	n        int    // number of parts
	buf      []byte // parts that follow those in f
	f        *os.File
	fileSize int64 // bytes in f
}

func (s *spool) add(p sheaf.Part) error {
	s.n++
	if s.n > 1 {
		s.buf = append(s.buf, ',')
	}
	s.buf = p.AppendJSON(s.buf)
	if len(s.buf) < maxBufferedParts {
		return nil
	}
	if s.f == nil {
		f, err := tempfile.Create(s.dir)
		if err != nil {
			return err
		}
		s.f = f
	}
	if _, err := s.f.WriteAt(s.buf, s.fileSize); err != nil {
		return err
	}
	s.fileSize, s.buf = s.fileSize+int64(len(s.buf)), s.buf[:0]
	return nil
}

// drain writes all parts to w and resets the spool.
func (s *spool) drain(w io.Writer) error {
	if s.fileSize > 0 {
		if _, err := io.Copy(w, io.NewSectionReader(s.f, 0, s.fileSize)); err != nil {
			return err
		}
	}
	_, err := w.Write(s.buf)
	s.n, s.buf, s.fileSize = 0, s.buf[:0], 0
	return err
}

func (s *spool) close() {
	if s.f != nil {
		_ = s.f.Close() // closing deletes the unnamed file
	}
}
