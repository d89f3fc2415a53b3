package result

import (
	"encoding/binary"
	"encoding/gob"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/inode"
)

// memoTTL is how long the memo of a directory stays after its last use.
const memoTTL = 30 * 24 * time.Hour

// memo remembers the state in which Write has left the files of a directory, so that the next one neither reads nor replaces those that it
// needs again. Every edit gives a file a new change time. The memo is stored outside the directory, and without it all files are read.
type memo struct {
	List   uint64            // the key of manifest.json, without which the others do not count
	Keys   []uint64          // of the files, sorted; see fileKey
	Joined map[string]string // the digests of joined files, by that of their parts
	Nested int               // how many entries of the list are in directories
}

// fileKey identifies a file with its content and its state. It is 0 if the change time would not show each edit.
func (k *keeper) fileKey(name, sha256 string, info fs.FileInfo) uint64 {
	key, isWeak := fileversion.Key(k.root.Name()+"/"+name, info)
	isCoarse := inode.Of(info).Changed%1e9 == 0 // see awaitClock
	if (isWeak || isCoarse) && !k.byTime || !info.Mode().IsRegular() {
		return 0
	}
	return xxh3.HashStringSeed(name+"\x00"+sha256, key)
}

// has reports whether a file is known to have some content. m may be nil.
func (m *memo) has(key uint64) bool {
	if m == nil || key == 0 {
		return false
	}
	_, found := slices.BinarySearch(m.Keys, key)
	return found
}

// loadMemo returns the memo of the directory's result, or nil.
func (k *keeper) loadMemo() *memo {
	f, err := os.Open(k.file)
	if err != nil {
		return nil
	}
	defer f.Close()
	m := new(memo)
	list, err := k.root.Lstat(listName)
	if err != nil || gob.NewDecoder(f).Decode(m) != nil || m.List == 0 || m.List != k.fileKey(listName, "", list) {
		return nil
	}
	return m
}

// nameSet has names as their hashes.
type nameSet map[xxh3.Uint128]struct{}

func (s nameSet) has(name string) bool {
	if len(s) == 0 {
		return false
	}
	_, found := s[xxh3.HashString128(name)]
	return found
}

// keeper finds the files of the earlier result that can stay where they are, and builds the next memo. A nil one finds none.
type keeper struct {
	file string
	root *os.Root
	old  *memo // nil if nothing can stay

	byTime bool // see Source

	mu       sync.Mutex
	next     memo
	kept     nameSet
	realDirs map[string]bool
	verified map[string]time.Time // see noteVerified
}

// find returns the state of a file that has a content, or nil. The parent must be a directory, and have no link in its path.
func (k *keeper) find(parent, name, sha256 string) (key uint64, info fs.FileInfo) {
	k.mu.Lock()
	isReal, isKnown := k.realDirs[parent]
	if !isKnown {
		isReal = isRealDir(k.root, parent)
		k.realDirs[parent] = isReal
	}
	k.mu.Unlock()
	info, err := os.Lstat(k.root.Name() + "/" + name)
	if err != nil || !isReal {
		return 0, nil
	}
	if key = k.fileKey(name, sha256, info); !k.old.has(key) {
		return 0, nil
	}
	return key, info
}

func (k *keeper) keep(name string, key uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.kept[xxh3.HashString128(name)], k.next.Keys = struct{}{}, append(k.next.Keys, key)
}

// keepOutput reports whether a file of an output stays, and sets its digest if so.
func (k *keeper) keepOutput(d *destination, j *download) (bool, error) {
	if k == nil {
		return false, nil
	}
	content, err := describe(j.line)
	if j.parts = content.parts; err != nil || k.old == nil {
		return false, err
	}
	if content.parts != "" {
		content.sha256 = k.old.Joined[content.parts]
	}
	key, info := k.find(path.Dir(j.name), j.name, content.sha256)
	if info == nil || !hasAttributes(info, j.line) || d.mayBeDatabase(j.name, info) {
		return false, nil
	}
	k.keep(j.name, key)
	j.sum, j.reused = content.sha256, true
	return true, nil
}

// hasAttributes reports whether a file has the mode and the time that writing it would set.
func hasAttributes(info fs.FileInfo, l *output.Line) bool {
	return hasMode(info, l) && (l.Modified.IsZero() || l.Modified.Equal(info.ModTime()))
}

// keepPartition reports whether the directory of a partition stays, with all its files.
func (k *keeper) keepPartition(x *partitionDir) bool {
	if k == nil || k.old == nil || len(x.files) < len(streams)+1 { // a long log is staged already
		return false
	}
	if info, err := os.Lstat(k.root.Name() + "/" + partitionsDir + "/" + x.name); err != nil || !info.IsDir() { // it may be a link
		return false
	}
	keys := make(map[string]uint64, len(x.files))
	for name, f := range x.files {
		name = partitionsDir + "/" + x.name + "/" + name
		if keys[name], _ = k.find(partitionsDir, name, f.sha256); keys[name] == 0 {
			return false
		}
	}
	for name, key := range keys {
		k.keep(name, key)
	}
	return true
}

// noteVerified is called for an existing file that has the right content. The user can still edit it until the commit. That shows in its
// time, which must be remembered if the result prescribes none.
func (k *keeper) noteVerified(j *download, info fs.FileInfo) {
	if k != nil && j.line.Modified.IsZero() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.verified[j.name] = info.ModTime()
	}
}

// noteJoined is called for each file of an output, once its digest is known.
func (k *keeper) noteJoined(j *download) {
	if k != nil && j.parts != "" {
		k.next.Joined[j.parts] = j.sum
	}
}

// save adds the files that a commit has installed since a time, and stores the memo. After an error the next Write reads them.
func (k *keeper) save(d *destination, since time.Time) {
	current, _ := readPrior(k.root, listName)
	if current == nil {
		return
	}
	d.kept, d.keepsAllNested = k.kept, len(k.kept) == k.next.Nested
	err := d.eachFile(current, func(string) {}, func(f listedFile) error {
		before, wasVerified := k.verified[f.name]
		isEdited := f.info.Size() != f.Size || f.info.ModTime().After(since) || wasVerified && !before.Equal(f.info.ModTime())
		if key := k.fileKey(f.name, f.SHA256, f.info); key != 0 && !isEdited {
			k.next.Keys = append(k.next.Keys, key)
		}
		return nil
	})
	list, listErr := k.root.Lstat(listName)
	if err != nil || listErr != nil || !awaitClock(k.root, inode.Of(list).Changed) {
		return
	}
	k.next.List = k.fileKey(listName, "", list)
	slices.Sort(k.next.Keys)
	if k.old == nil {
		prepareMemos(filepath.Dir(k.file))
	}
	if f, err := os.OpenFile(k.file, os.O_WRONLY|os.O_CREATE, 0o600); err == nil { // the decoder ignores what follows
		_ = gob.NewEncoder(f).Encode(&k.next)
		_ = f.Close()
	}
}

// awaitClock waits until an edit would give a file a later change time than the last of the commit, and reports whether it does.
func awaitClock(root *os.Root, last int64) bool {
	const maxTick = 20 * time.Millisecond
	for deadline := time.Now().Add(maxTick); last%1e9 != 0 && time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		if root.Chtimes(".", time.Time{}, time.Now()) != nil {
			return false
		}
		if info, err := root.Lstat("."); err == nil && inode.Of(info).Changed > last {
			return true
		}
	}
	return false
}

// prepareMemos creates the directory of the memos, and deletes old ones.
func prepareMemos(dir string) {
	_ = os.MkdirAll(dir, 0o700)
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > memoTTL {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

// newKeeper returns nil without a directory for memos.
func newKeeper(memos string, root *os.Root, byTime bool) *keeper {
	dir, err := filepath.Abs(root.Name())
	if memos == "" || err != nil {
		return nil
	}
	k := &keeper{file: filepath.Join(memos, strconv.FormatUint(xxh3.HashString(dir), 16)), root: root, kept: nameSet{},
		realDirs: map[string]bool{}, verified: map[string]time.Time{}, next: memo{Joined: map[string]string{}}, byTime: byTime}
	k.old = k.loadMemo()
	return k
}

// stageKept records which files stay, for a writer that has to finish the commit.
func (k *keeper) stageKept(d *destination) error {
	if k == nil || len(k.kept) == 0 {
		return d.root.RemoveAll(keptList)
	}
	d.kept, d.keepsAllNested = k.kept, len(k.kept) == k.old.Nested
	hashes := make([]byte, 0, 16*len(k.kept))
	for name := range k.kept {
		hashes = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(hashes, name.Hi), name.Lo)
	}
	return d.root.WriteFile(keptList, hashes, 0o600)
}

// readKept returns the files that stay in a commit which another writer has staged.
func readKept(root *os.Root) (nameSet, error) {
	hashes, err := root.ReadFile(keptList)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	kept := nameSet{}
	for ; len(hashes) >= 16; hashes = hashes[16:] {
		kept[xxh3.Uint128{Hi: binary.BigEndian.Uint64(hashes), Lo: binary.BigEndian.Uint64(hashes[8:])}] = struct{}{}
	}
	return kept, err
}
