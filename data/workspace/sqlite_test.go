package workspace

import (
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// sql returns a command that runs statements on d.db. Unless it closes the database, the journals stay.
func sql(statements string, closes bool) string {
	statements, end := "pragma synchronous=off; "+statements, "os._exit(0)"
	if closes {
		end = "c.close()"
	}
	return `python3 -IS -c 'import os, sqlite3; c = sqlite3.connect("d.db"); c.executescript("` + statements + `"); ` + end + "'\n"
}

// TestReadDatabase: a task that only read a database returned it, or its journals.
func TestReadDatabase(t *testing.T) {
	needs.Programs(t, "python3")
	const create = "pragma journal_mode=wal; create table t(v); insert into t values(zeroblob(99999)); delete from t; vacuum; " +
		"insert into t values(1); pragma cache_size=1; begin; insert into t values(zeroblob(99999))" // the last frames have no commit
	const read, write = "select * from t", "update t set v = 2"
	for _, kind := range []string{"project", "closed", "item", "worker"} {
		t.Run(kind, func(t *testing.T) {
			source, project := t.TempDir(), ""
			if shell(t, source, sql(create, kind == "closed")); kind != "item" {
				project = source
			}
			template, err := NewTemplate(project, "", "")
			must(t, err)
			tree := newTree(t, template)
			if kind == "worker" {
				shell(t, tree.Dir(), sql(read, true))
				must(t, tree.Keep(t.Context()))
			}
			for i, step := range []struct{ script, want string }{
				{sql(read, false), ""}, {sql(read, true), ""}, {sql(write, true), "d.db"}, {sql(read, true), ""},
				{sql(write, false), "d.db-shm d.db-wal"},
			} {
				if kind == "item" {
					own := t.TempDir()
					shell(t, source, "cp * "+own)
					must(t, tree.Add(own))
				}
				shell(t, tree.Dir(), step.script)
				files, changes := collect(t, tree)
				delete(files, ".")
				want, journals := step.want, 0
				if want == "d.db" && kind != "closed" {
					journals = 2
				} else if kind == "worker" && i == 4 { // the previous call has left its checkpoint
					want = "d.db " + want
				}
				got := strings.Join(slices.Sorted(maps.Keys(files)), " ")
				if got != want || len(changes.Journals) != journals || changes.Deleted+len(changes.Kept) > 0 {
					t.Errorf("step %d: got %q and %+v, want %q and %d deleted journals", i, got, changes, want, journals)
				}
				must(t, tree.Reset())
			}
		})
	}
}

// FuzzWAL also gives its input valid checksums, which mutations would not find.
func FuzzWAL(f *testing.F) {
	be := binary.BigEndian
	seed := make([]byte, walHeaderSize+2*(walFrameHeader+minPageSize))
	for i, field := range []uint32{walMagic, walVersion, minPageSize, 8: 1, 2} {
		be.PutUint32(seed[4*i:], field)
	}
	f.Add(seed, uint16(minPageSize), true)
	f.Fuzz(func(t *testing.T, wal []byte, size uint16, sign bool) {
		if wal = slices.Clone(wal); sign && len(wal) >= walHeaderSize {
			magic, frameSize := be.Uint32(wal), walFrameHeader+int(be.Uint32(wal[8:])&^7)
			sum := walChecksum(magic, 0, wal[:24])
			be.PutUint64(wal[24:], sum)
			for rest := wal[walHeaderSize:]; len(rest) >= frameSize; rest = rest[frameSize:] {
				sum = walChecksum(magic, walChecksum(magic, sum, rest[:8]), rest[walFrameHeader:frameSize])
				be.PutUint64(rest[16:], sum)
			}
		}
		section := func(b []byte) *io.SectionReader { return io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b))) }
		var once, twice bytes.Buffer
		if writeCheckpointed(&once, section(make([]byte, size)), section(wal)) != nil {
			return
		}
		if limit := int(size) + len(wal) + maxPageSize; once.Len() > limit {
			t.Fatalf("got %d bytes, want at most %d", once.Len(), limit)
		}
		must(t, writeCheckpointed(&twice, section(once.Bytes()), section(wal)))
		if !bytes.Equal(once.Bytes(), twice.Bytes()) {
			t.Error("got other pages from a second checkpoint, want the same")
		}
	})
}
