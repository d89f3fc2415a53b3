package workspace

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"maps"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
)

// A program that only reads a SQLite database in WAL mode still writes files: it creates or rebuilds -shm and -wal, and at its close it
// copies the -wal into the database and deletes both. None of this is a change as long as the committed pages remain the same.

// See https://sqlite.org/fileformat.html#the_write_ahead_log.
const (
	walMagic, walVersion          = 0x377f0682, 3007000 // the lowest bit of the magic selects big-endian checksums
	walHeaderSize, walFrameHeader = 32, 24
	minPageSize, maxPageSize      = 512, 64 << 10
)

// database is what a tree knows of one that has arrived with content in its -wal.
type database struct {
	sent    string   // the digest of its pages; "" if they could not be read
	matches [2]state // of the database and its -wal, when they last had that digest
}

// databaseOf returns the database whose -wal or -shm has the path p, or else p.
func databaseOf(p string) string {
	if strings.HasSuffix(p, "-wal") || strings.HasSuffix(p, "-shm") {
		return p[:len(p)-len("-wal")]
	}
	return p
}

// noteOwnDatabases reads the databases of the partition, since there is no other copy to compare them with later.
func (t *Tree) noteOwnDatabases() {
	for p := range t.own {
		db := databaseOf(p)
		if wal, _ := t.lookup(db + "-wal"); wal.size > 0 && t.ownDatabases[db] == nil {
			t.ownDatabases[db] = &database{sent: digestDatabase(t.at, db)}
		}
	}
}

// sentDatabase returns the record of a database that has arrived with content in its -wal.
func (t *Tree) sentDatabase(db string) *database {
	if d := t.ownDatabases[db]; d != nil {
		return d
	}
	if t.databases[db] == nil {
		t.databases[db] = &database{}
		if t.template.entries[db] != nil && t.template.entries[db+"-wal"] != nil {
			t.databases[db].sent = digestDatabase(func(p string) beneath.Entry { return beneath.Trusted(t.template.entries[p].host) }, db)
		}
	}
	return t.databases[db]
}

// wasOnlyRead reports whether p is a SQLite database, its -wal or its -shm, and the database has the pages that the task has found.
func (t *Tree) wasOnlyRead(p string) bool {
	db := databaseOf(p)
	before, _ := t.lookup(db)
	walBefore, _ := t.lookup(db + "-wal")
	if before.kind() != unix.S_IFREG || db == p && walBefore.size == 0 {
		return false
	}
	st, err := t.at(db).Lstat()
	if err != nil || st.Mode != before.mode || !isDatabase(t.at(db)) {
		return false
	}
	now, wal := newState(st), state{}
	if st, err := t.at(db + "-wal").Lstat(); err == nil && st.Size > 0 {
		wal = newState(st)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	o := t.template.entries[db]
	if (now == before.state || o != nil && o.shared && before.sameContent(now)) &&
		(wal.size+walBefore.size == 0 || walBefore.sameContent(wal)) { // as root, SQLite sets the owner of the -wal
		return true
	}
	if walBefore.size == 0 || wal.size > walBefore.size || now.size > before.size+walBefore.size+maxPageSize {
		return false
	}
	d := t.sentDatabase(db)
	if d.matches == [2]state{now, wal} {
		return true
	}
	changed := max(now.ctime, wal.ctime)
	settled := time.Since(time.Unix(0, changed)) > clockTick(changed) // otherwise the next write may leave the same state
	same := d.sent != "" && d.sent == digestDatabase(t.at, db)
	if same && settled {
		d.matches = [2]state{now, wal}
	}
	return same
}

// ignoreRead disposes of a path for which wasOnlyRead is true. A process that outlasts the partition may have the database open, so
// its files stay as they are, and the next collection compares them again.
func (t *Tree) ignoreRead(p string) {
	if db := databaseOf(p); t.lasting && t.own[db].mode == 0 && t.ownDatabases[db] == nil {
		t.unrestored[p] = true
	} else {
		t.markStale(p)
	}
}

// digestDatabase returns a digest of the file that a checkpoint would make of a database, or "".
func digestDatabase(at func(string) beneath.Entry, db string) string {
	if !isDatabase(at(db)) {
		return ""
	}
	var files [2]*io.SectionReader
	for i, p := range []string{db, db + "-wal"} {
		f, err := at(p).OpenFile(unix.O_RDONLY, 0)
		if i > 0 && errors.Is(err, fs.ErrNotExist) {
			files[i] = io.NewSectionReader(strings.NewReader(""), 0, 0)
			break
		} else if err != nil {
			return ""
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil || !info.Mode().IsRegular() {
			return ""
		}
		files[i] = io.NewSectionReader(f, 0, info.Size())
	}
	hash := sha256.New()
	if writeCheckpointed(hash, files[0], files[1]) != nil {
		return ""
	}
	return string(hash.Sum(nil))
}

// writeCheckpointed writes a database with the committed pages of its -wal.
func writeCheckpointed(w io.Writer, db, wal *io.SectionReader) error {
	log, err := readWAL(bufio.NewReader(wal))
	if err != nil {
		return err
	}
	if log.pages == 0 {
		_, err := io.Copy(w, db)
		return err
	}
	if log.pages*log.pageSize > db.Size()+wal.Size()+maxPageSize { // the page for locks is never written
		return errors.New("the write-ahead log is corrupt")
	}
	page := make([]byte, log.pageSize)
	for i := range log.pages {
		from, offset := db, i*log.pageSize
		if inLog, ok := log.offsets[i+1]; ok {
			from, offset = wal, inLog
		}
		n, err := from.ReadAt(page, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		clear(page[n:])
		if _, err := w.Write(page); err != nil {
			return err
		}
	}
	return nil
}

// walIndex describes a database after the last commit in its -wal.
type walIndex struct {
	pageSize int64
	pages    int64           // 0 if there is no commit
	offsets  map[int64]int64 // in the -wal, by page number from 1
}

// readWAL reads a -wal up to its first invalid frame, as SQLite's recovery does.
func readWAL(r io.Reader) (log walIndex, err error) {
	read := func(b []byte) bool {
		_, err = io.ReadFull(r, b)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			err = nil
			return false
		}
		return err == nil
	}
	be, header := binary.BigEndian, make([]byte, walHeaderSize)
	if !read(header) {
		return log, err
	}
	magic, size := be.Uint32(header), int64(be.Uint32(header[8:]))
	sum := walChecksum(magic, 0, header[:24])
	if magic&^1 != walMagic || size < minPageSize || size > maxPageSize || size&(size-1) != 0 || sum != be.Uint64(header[24:]) {
		return log, nil
	}
	if be.Uint32(header[4:]) != walVersion {
		return log, errors.New("the write-ahead log has an unknown version")
	}
	log.pageSize, log.offsets = size, map[int64]int64{}
	frame, uncommitted := make([]byte, walFrameHeader+size), map[int64]int64{}
	for offset := int64(walHeaderSize); read(frame); offset += int64(len(frame)) {
		sum = walChecksum(magic, walChecksum(magic, sum, frame[:8]), frame[walFrameHeader:])
		page, pages, salt := int64(be.Uint32(frame)), int64(be.Uint32(frame[4:])), be.Uint64(frame[8:])
		if page == 0 || salt != be.Uint64(header[16:]) || sum != be.Uint64(frame[16:]) {
			break
		}
		uncommitted[page] = offset + walFrameHeader
		if pages > 0 {
			maps.Copy(log.offsets, uncommitted)
			log.pages, uncommitted = pages, map[int64]int64{}
		}
	}
	return log, err
}

// walChecksum continues a checksum. The length of data is a multiple of 8.
func walChecksum(magic uint32, sum uint64, data []byte) uint64 {
	var order binary.ByteOrder = binary.LittleEndian
	if magic&1 != 0 {
		order = binary.BigEndian
	}
	a, b := uint32(sum>>32), uint32(sum)
	for ; len(data) > 0; data = data[8:] {
		a += order.Uint32(data) + b
		b += order.Uint32(data[4:]) + a
	}
	return uint64(a)<<32 | uint64(b)
}
