package portable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/uptodate"
)

func encodeFiles(t testing.TB, files ...string) []byte {
	var b bytes.Buffer
	err := encode(&b, func(add func(journal.File) error) (err error) {
		for i := 0; i < len(files); i += 2 {
			err = errors.Join(err, add(journal.File{Name: files[i], Size: int64(len(files[i+1])), Content: strings.NewReader(files[i+1])}))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// resume loads a record as a run does, and compares it with the item "a".
func resume(t *testing.T, record []byte, then func(*uptodate.Recorder, *Record)) (finished int, err error) {
	state := t.TempDir()
	r, err := Open(Options{Name: "key", State: state, Dir: "out", IsKnown: uptodate.IsPortableFile})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if record != nil {
		if err := os.WriteFile("out/.sheaf-state/key", record, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ignore := func(string) {}
	earlier, err := uptodate.Open(state, uptodate.Options{Mode: uptodate.Resume, Command: uptodate.Command{OutDir: "out"}, Warn: ignore,
		Notify: ignore, Fetch: r.Fetch})
	if err != nil {
		if entries, _ := os.ReadDir(state); len(entries) > 0 {
			t.Errorf("got %v in the state after %v, want nothing", entries, err)
		}
		return 0, err
	}
	defer earlier.Release()
	progress, recorder, err := earlier.Start(uptodate.Plan{Items: 1, Units: 1, Files: true, Name: func(int) string { return "a" },
		Paths: func(int) []string { return []string{"a"} }, Range: func(int) (int, int) { return 0, 1 },
		Key: func(int) string { return "" }, KeepOutput: ignore})
	if err != nil {
		return 0, err
	}
	defer recorder.Close()
	if recorder.HandleLeftovers(); then != nil {
		then(recorder, r)
	}
	return progress.FinishedTasks(), nil
}

// saveOutput returns a record in which the task of "a" has an output, and its files.
func saveOutput(t *testing.T, output string) (record []byte, files map[string][]byte) {
	t.Chdir(t.TempDir())
	files = map[string][]byte{}
	_, err := resume(t, nil, func(recorder *uptodate.Recorder, r *Record) {
		err := errors.Join(os.WriteFile("a", []byte("in"), 0o600), os.WriteFile("out/a", []byte("out"), 0o600))
		recorder.Record(uptodate.Result{Units: []int32{0}, Outputs: []string{output}})
		if err = errors.Join(err, r.Save(t.Context(), recorder.Export)); err != nil {
			t.Fatal(err)
		}
		_ = recorder.Export(func(f journal.File) error {
			files[f.Name] = make([]byte, f.Size)
			_, _ = f.Content.Read(files[f.Name])
			return nil
		})
	})
	if err == nil {
		record, err = os.ReadFile("out/.sheaf-state/key")
	}
	if err != nil {
		t.Fatal(err)
	}
	return record, files
}

func TestEveryDamageIsFound(t *testing.T) {
	record, _ := saveOutput(t, "a")
	if finished, err := resume(t, record, nil); finished != 1 {
		t.Fatalf("got %d finished tasks and %v, want 1", finished, err)
	}
	for i := headLen; i < len(record); i += 7 {
		flipped := bytes.Clone(record)
		flipped[i] ^= 0x10
		if finished, err := resume(t, flipped, nil); err == nil && finished != 1 { // a few bits mean nothing
			t.Errorf("byte %d flipped: got no error and no finished task, want one of them", i)
		}
		if _, err := resume(t, record[:i], nil); err == nil {
			t.Errorf("cut at %d: got no error, want one", i)
		}
	}
}

func TestOutputsStayBelowOut(t *testing.T) {
	for _, name := range []string{"../a", "/etc/passwd", "link/../../a"} {
		record, _ := saveOutput(t, name)
		if _, err := resume(t, record, nil); err == nil || !strings.Contains(err.Error(), "not below -o") {
			t.Errorf("%s: got %v, want a rejection", name, err)
		}
	}
}

// FuzzExtract: no record writes anything but the known files.
func FuzzExtract(f *testing.F) {
	f.Add(encodeFiles(f, "journal", "sheaf journal 5\n", "stdout-1", "text"))
	f.Add(encodeFiles(f, "../escaped", "text"))
	f.Fuzz(func(t *testing.T, record []byte) {
		root, r := t.TempDir(), bytes.NewReader(record)
		dir := filepath.Join(root, "draft")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		_ = extract(r, dir, uptodate.IsPortableFile)
		_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, _ error) error {
			if !e.IsDir() && (filepath.Dir(path) != dir || !uptodate.IsPortableFile(e.Name())) {
				t.Errorf("got the file %s, want only those of a state", path)
			}
			return nil
		})
	})
}

// FuzzLoad changes the files of a valid record, and mends the checksums of the journal, as a writer of -o could. Nothing may panic.
func FuzzLoad(f *testing.F) {
	f.Add(true, uint16(0), []byte{})
	f.Add(true, uint16(200), []byte{0xff, 0xff, 0x7f})
	f.Add(false, uint16(9), []byte{0xff})
	f.Fuzz(func(t *testing.T, inJournal bool, offset uint16, patch []byte) {
		_, files := saveOutput(t, "a")
		target := files["contents"]
		if inJournal {
			target = files["journal"]
		}
		copy(target[int(offset)%len(target):], patch)
		mendChecksums(files["journal"])
		_, _ = resume(t, encodeFiles(t, "journal", string(files["journal"]), "contents", string(files["contents"])), nil)
		if content, err := os.ReadFile("a"); string(content) != "in" {
			t.Errorf("got the item %q and %v, want it unchanged", content, err)
		}
	})
}

func mendChecksums(data []byte) {
	table := crc32.MakeTable(crc32.Castagnoli)
	for rest := data[len("sheaf journal 5\n"):]; len(rest) >= 12; {
		length := min(int(binary.LittleEndian.Uint32(rest)), len(rest)-12)
		binary.LittleEndian.PutUint32(rest[4:], crc32.Checksum(rest[:4], table))
		binary.LittleEndian.PutUint32(rest[8:], crc32.Checksum(rest[12:12+length], table))
		rest = rest[12+length:]
	}
}
