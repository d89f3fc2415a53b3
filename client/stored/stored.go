// Package stored reads the outputs that this node stores, for itself and for other nodes. It reports a damaged one to the servers, which
// then name its other holder or have it made again. Until the file is replaced, further reads fail before their first byte, so that a
// reader can go on elsewhere.
package stored

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"maps"
	"os"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxSkippedHeader is how much before a range is read only to verify the rest of the file.
	maxSkippedHeader = 1 << 20
	// verdictTTL is how long a verdict about a file holds. The servers need much less to act on a report.
	verdictTTL = 10 * time.Minute
	// maxVerdicts bounds their memory.
	maxVerdicts = 1 << 14
)

// ErrDamaged is wrapped by the errors about a copy that is corrupt or gone. Its holder has reported it.
var ErrDamaged = errors.New("its copy is damaged")

type damageError struct{ error }

func (e damageError) Unwrap() []error { return []error{e.error, ErrDamaged} }

// Damaged returns an error with the text of err that also wraps [ErrDamaged].
func Damaged(err error) error { return damageError{err} }

// IsDamageStatus reports whether the error of a call to a holder says that its copy is corrupt or gone.
func IsDamageStatus(err error) bool {
	code := status.Code(err)
	return code == codes.DataLoss || code == codes.NotFound
}

// Files are the outputs of one node. Its methods may be called concurrently.
type Files struct {
	Run func(sheaf.RunID) (*store.Run, error)
	// Report tells the servers that an output is missing or corrupt.
	Report func(run sheaf.RunID, partition int, attempt uint32, reason string)

	manifests manifestCache
	mu        sync.Mutex
	verdicts  map[fileID]*verdict
}

// fileID identifies one copy of a file: one that has replaced it has another inode or change time.
type fileID struct {
	run          sheaf.RunID
	key          store.Key
	output, path string
	inode        inode.State
}

// verdict is the result of reading a whole file.
type verdict struct {
	time time.Time
	err  func() error
}

// File is an open range of a file.
type File struct {
	io.Reader
	io.Closer
	Size   int64  // of the whole file
	SHA256 string // likewise, as it was committed; "" if it was not looked up

	reader *reader
}

// Open opens a range of a file. One that reaches from about its start to its end is verified, and the last read fails if it is corrupt.
// With req.Verify, any other range is verified beforehand.
func (s *Files) Open(req *wire.ReadFileRequest) (*File, error) {
	return s.open(req, req.GetLength() == 0 && req.GetSuffix() == 0 && req.GetOffset() <= maxSkippedHeader)
}

// OpenUnverified is like Open for a reader that compares the digest itself. After a difference it must read the file again with Open.
func (s *Files) OpenUnverified(req *wire.ReadFileRequest) (*File, error) { return s.open(req, false) }

func (s *Files) open(req *wire.ReadFileRequest, verifies bool) (*File, error) {
	id := fileID{run: sheaf.RunID(req.GetRun()), key: store.Key{Partition: int(req.GetPartition()), Attempt: req.GetAttempt()},
		output: req.GetOutput(), path: string(req.GetPath())}
	st, err := s.Run(id.run)
	if err != nil {
		return nil, err
	}
	content, size, err := st.Open(id.key, id.output, id.path)
	if err != nil {
		// A file is lost only if its manifest still exists. The cache is bypassed, because the run may have been deleted meanwhile.
		var uncached manifestCache
		if (sheaf.ClassOf(err) == sheaf.NotFound || isDiskError(err)) && uncached.find(id.run, st, id.key, id.output, id.path) != nil {
			s.Report(id.run, id.key.Partition, id.key.Attempt, "a file of its output is gone")
			err = Damaged(err)
		}
		return nil, err
	}
	r := &reader{files: s, id: id, content: content, remaining: size}
	f := &File{Reader: r, Closer: content, Size: size, reader: r}
	if verifies || req.GetVerify() || req.GetDescribe() {
		if r.listed = s.manifests.find(id.run, st, id.key, id.output, id.path); r.listed != nil {
			f.SHA256 = r.listed.SHA256
		}
	}
	if err := r.begin(req, verifies && f.SHA256 != ""); err != nil {
		_ = content.Close() // only read
		return nil, err
	}
	if req.GetLength() > 0 && req.GetSuffix() == 0 {
		f.Reader = io.LimitReader(r, int64(min(req.GetLength(), uint64(size))))
	}
	return f, nil
}

// Manifest returns that of an output, which must have a digest.
func (s *Files) Manifest(run sheaf.RunID, k store.Key, digest []byte) ([]byte, error) {
	st, err := s.Run(run)
	if err != nil {
		return nil, err
	}
	rec, err := st.Record(k.Partition, k.Attempt)
	reason := store.MissingReason(err)
	if got := output.Digest(rec.Manifest); err == nil && len(digest) == len(got) && got != [sha256.Size]byte(digest) {
		reason = "its manifest is not the one that was committed"
	}
	if reason != "" {
		s.Report(run, k.Partition, k.Attempt, reason)
		return nil, Damaged(fmt.Errorf("the output of %s: %s", sheaf.NewExecutionID(run, k.Partition, k.Attempt), reason))
	}
	return rec.Manifest, err
}

// verdict returns the recent one about a file. Without one it stores check, unless that is nil, or returns nil.
func (s *Files) verdict(id fileID, check func() error) *verdict {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.verdicts[id]; v != nil && time.Since(v.time) < verdictTTL {
		return v
	}
	if check == nil {
		return nil
	}
	if len(s.verdicts) >= maxVerdicts {
		maps.DeleteFunc(s.verdicts, func(_ fileID, v *verdict) bool { return time.Since(v.time) >= verdictTTL })
	}
	if s.verdicts == nil || len(s.verdicts) >= maxVerdicts {
		s.verdicts = map[fileID]*verdict{}
	}
	s.verdicts[id] = &verdict{time.Now(), sync.OnceValue(check)}
	return s.verdicts[id]
}

func (s *Files) forget(id fileID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.verdicts, id)
}

// reader reads a file from some offset to its end.
type reader struct {
	files     *Files
	id        fileID
	content   io.ReadSeeker
	listed    *sheaf.File // nil if it was not looked up, or is in no manifest
	sum       hash.Hash   // nil if it is not verified
	remaining int64       // counts only with sum
}

// begin checks what is known about the file, and moves to the requested offset.
func (r *reader) begin(req *wire.ReadFileRequest, verifies bool) error {
	size := r.remaining
	if local, ok := r.content.(*os.File); ok { // an object in a bucket would have to be downloaded
		info, err := local.Stat()
		if err != nil {
			return err
		}
		r.id.inode = inode.Of(info)
		if err := r.checkVerdict(local, req.GetVerify() && !verifies && r.listed != nil); err != nil {
			return err
		}
	}
	if r.listed != nil && r.listed.Size != size {
		return r.damaged()
	}
	offset := int64(min(req.GetOffset(), uint64(size)))
	if n := req.GetSuffix(); n > 0 {
		offset = size - int64(min(n, uint64(size)))
	}
	if !verifies {
		_, err := r.content.Seek(offset, io.SeekStart)
		return err
	}
	r.sum = sha256.New()
	_, err := io.CopyN(io.Discard, r, offset)
	return err
}

// checkVerdict returns an error if the file is known to be corrupt. With finds, it finds that out.
func (r *reader) checkVerdict(local *os.File, finds bool) error {
	var check func() error
	if finds {
		check = func() error {
			whole := *r
			whole.content, whole.sum = io.NewSectionReader(local, 0, r.remaining), sha256.New()
			_, err := io.Copy(io.Discard, &whole)
			return err
		}
	}
	switch v := r.files.verdict(r.id, check); {
	case v == nil || v.err() == nil:
		return nil
	case errors.Is(v.err(), ErrDamaged):
		return r.damaged() // the earlier report may have gone to a former leader
	default:
		r.files.forget(r.id)
		return v.err()
	}
}

// Read withholds the last bytes of a corrupt file, so that nobody gets all of it.
func (r *reader) Read(b []byte) (int, error) {
	n, err := r.content.Read(b)
	if isDiskError(err) {
		return 0, r.damaged()
	}
	if r.sum == nil {
		return n, err
	}
	r.sum.Write(b[:n])
	r.remaining -= int64(n)
	if (r.remaining <= 0 || errors.Is(err, io.EOF)) && hex.EncodeToString(r.sum.Sum(nil)) != r.listed.SHA256 {
		return 0, r.damaged()
	}
	return n, err
}

// damaged reports and remembers that the file is corrupt.
func (r *reader) damaged() error {
	id := r.id
	err := Damaged(fmt.Errorf("file %q of output %q of %s is corrupt: it differs from the committed file",
		output.Clip(id.path), id.output, sheaf.NewExecutionID(id.run, id.key.Partition, id.key.Attempt)))
	r.files.forget(id)
	r.files.verdict(id, func() error { return err })
	r.files.Report(id.run, id.key.Partition, id.key.Attempt, "a file of its output is damaged")
	return err
}

// isDiskError reports whether a disk or a file system has found its own data to be bad.
func isDiskError(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) || errors.Is(err, syscall.EUCLEAN)
}
