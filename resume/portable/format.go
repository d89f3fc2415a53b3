package portable

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/resume/journal"
)

// A record is a line with its format, and then a tar archive of state files in one zstd frame with a checksum.
const (
	magic   = "sheaf record "
	format  = 1
	headLen = len(magic) + len("1\n")

	maxFiles = 8
	// maxFileBytes bounds what is read into memory. A journal takes about 300 MB for a million traced items.
	maxFileBytes = 1 << 30
	// maxRecordBytes bounds the compressed record.
	maxRecordBytes = journal.MaxStdoutFileBytes
	maxWindowBytes = 8 << 20
)

var errInvalid = errors.New("it is no state file of Sheaf, or it is corrupt")

// readHead reads the first line of a record.
func readHead(r io.Reader) error {
	head := make([]byte, headLen)
	n, err := io.ReadFull(r, head)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	version, isRecord := strings.CutPrefix(string(head[:n]), magic)
	number, _ := strconv.Atoi(strings.TrimSpace(version)) // otherwise 0
	switch {
	case isRecord && number > format:
		return level.ErrNewer
	case !isRecord || number != format:
		return errInvalid
	}
	return nil
}

// checkSize returns an error if a file of a record exceeds its limit.
func checkSize(name string, size int64) error {
	limit := int64(maxFileBytes)
	if journal.IsStdoutName(name) {
		limit = journal.MaxStdoutFileBytes
	}
	if size > limit {
		return fmt.Errorf("its part %q exceeds the limit of %d GiB", name, limit>>30)
	}
	return nil
}

// encode writes a record with the files that export adds.
func encode(w io.Writer, export Exporter) error {
	if _, err := fmt.Fprintf(w, "%s%d\n", magic, format); err != nil {
		return err
	}
	compressed, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(maxWindowBytes),
		zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	archive := tar.NewWriter(compressed)
	err = export(func(f journal.File) error {
		err := checkSize(f.Name, f.Size)
		if err == nil {
			err = archive.WriteHeader(&tar.Header{Name: f.Name, Size: f.Size, ModTime: f.Modified, Mode: 0o600, Format: tar.FormatPAX})
		}
		if err == nil {
			_, err = io.CopyN(archive, f.Content, f.Size)
		}
		return err
	})
	if err == nil {
		err = archive.Close()
	}
	return errors.Join(err, compressed.Close())
}

// extract writes the files of a record to a directory. isKnown reports whether a file may have a name.
func extract(r io.Reader, dir string, isKnown func(name string) bool) error {
	if err := readHead(r); err != nil {
		return err
	}
	plain, err := zstd.NewReader(r, zstd.WithDecoderMaxWindow(maxWindowBytes), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer plain.Close()
	archive := tar.NewReader(plain)
	for range maxFiles + 1 {
		head, err := archive.Next()
		if errors.Is(err, io.EOF) { // the checksum follows
			if _, err := io.ReadFull(plain, make([]byte, 1)); errors.Is(err, io.EOF) {
				return nil
			}
		}
		if err != nil || head.Typeflag != tar.TypeReg || !isKnown(head.Name) {
			break
		}
		if err := checkSize(head.Name, head.Size); err != nil {
			return err
		}
		if err := extractFile(archive, head, filepath.Join(dir, head.Name)); err != nil {
			return err
		}
	}
	return errInvalid
}

func extractFile(r io.Reader, head *tar.Header, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	if _, isOfDisk := errors.AsType[*os.PathError](err); err != nil && !isOfDisk {
		err = errInvalid
	}
	if err = errors.Join(err, f.Close()); err != nil || head.Name != journal.FileName {
		return err
	}
	return os.Chtimes(path, head.ModTime, head.ModTime) // it shows when a run without an end was last alive
}
