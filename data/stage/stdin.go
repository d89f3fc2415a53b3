package stage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/sheaf"
)

// Stdin is the standard input of a task: the first Header bytes of a file on this host, then Length bytes from Offset on.
type Stdin struct {
	Host                   string
	Header, Offset, Length int64

	path, identity string // of the original file; empty if Host is a copy, or stored
}

// stageStdin provides a piece or a whole file as standard input. It copies what is remote or compressed, and what is read for a user:
// the driver opens Host with the agent's permissions, and that user may have replaced a directory with a link by then.
func (l *layout) stageStdin(input *inputDir, rel string, a *sheaf.Atom) (err error) {
	dir, name := splitPath(rel)
	piece := sheaf.Piece{File: name, Identity: a.Identity, Length: a.Size}
	if sheaf.IsPiece(a.Identity) {
		if piece, err = sheaf.ParsePiece(a.Identity); err != nil {
			return err
		}
	}
	rel = joinPath(dir, piece.File)
	host, local := input.in.Source.Local(rel)
	if local && !input.in.hasUser() && piece.Compression == "" && strings.HasPrefix(piece.Identity, "stat:") {
		l.tree.Stdin = &Stdin{Host: host, Header: piece.Header, Offset: piece.Offset, Length: piece.Length,
			path: input.treePath(rel), identity: piece.Identity}
		return l.tree.Stdin.verify()
	}
	if piece.Compression == "" {
		if l.tree.Stdin, err = l.storedStdin(input, rel, &piece); l.tree.Stdin != nil || err != nil {
			return err
		}
	}
	f, err := l.openPart(input, rel, piece.Identity)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	dst, err := os.OpenFile(filepath.Join(l.tree.dir, "stdin"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(l.writePiece(dst, f, &piece), f.Check(), dst.Close()); err != nil {
		return fmt.Errorf("read %q: %w", a.Path, err)
	}
	l.tree.Bytes += piece.Size()
	l.tree.Stdin = &Stdin{Host: dst.Name(), Length: piece.Size()}
	return nil
}

// storedStdin returns nil unless the driver can read a piece straight from a large file of the store.
func (l *layout) storedStdin(input *inputDir, rel string, piece *sheaf.Piece) (*Stdin, error) {
	f := openStored(l.ctx, input.in.Source, rel, piece.Identity)
	if f == nil {
		return nil, nil //nolint:nilnil // it has to be copied
	}
	var err error
	if l.wouldBind(f.Size) {
		if err = f.Verify(l.ctx); err == nil {
			if held := holdStored(l.ctx, f); held != nil {
				l.tree.stored = append(l.tree.stored, held)
				return &Stdin{Host: held.host, Header: piece.Header, Offset: piece.Offset, Length: piece.Length}, nil
			}
		}
	}
	return nil, errors.Join(err, f.Close())
}

// verify checks that the original file is still that of the split. s may be nil.
func (s *Stdin) verify() error {
	if s == nil || s.identity == "" {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Lstat(s.Host, &st); err != nil {
		return stageError(s.path, err)
	}
	_, err := checkIdentity(s.path, s.identity, &st)
	return err
}
