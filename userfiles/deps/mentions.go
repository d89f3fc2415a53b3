package deps

import (
	"bytes"
	"io"
	"os"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/fileversion"
)

// Mentions has a bit for each of the directories of a [MentionFinder] that some data spells out.
type Mentions uint8

// MentionFinder finds directories as whole components of paths, in the first MaxHashedBytes of files. Its methods may be called
// concurrently.
type MentionFinder struct {
	dirs []string

	mu    sync.Mutex
	files map[uint64]*mentionSearch // by the hashes of their paths
}

// NewMentionFinder returns a finder for some directories. It finds neither "" nor the root.
func NewMentionFinder(dirs ...string) *MentionFinder {
	return &MentionFinder{dirs: dirs, files: map[uint64]*mentionSearch{}}
}

// Inspect is an [Inspector]. It saves InFile from reading a file again.
func (f *MentionFinder) Inspect(path string) io.Writer {
	s := &mentionSearch{finder: f, left: MaxHashedBytes}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.files[xxh3.HashString(contentKey(path))] = s
	return s
}

// Knows reports whether a path is a file that has been searched.
func (f *MentionFinder) Knows(path string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.files[xxh3.HashString(contentKey(path))] != nil
}

// InFile searches a regular file.
func (f *MentionFinder) InFile(path string) Mentions {
	f.mu.Lock()
	s := f.files[xxh3.HashString(contentKey(path))]
	f.mu.Unlock()
	if s != nil {
		return s.end()
	}
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	s, _ = f.Inspect(path).(*mentionSearch)
	if file, err := fileversion.Open(path); err == nil { // one that cannot be read differs anyway
		_, _ = io.Copy(s, io.LimitReader(file, min(info.Size(), MaxHashedBytes)))
		_ = file.Close() // only read
	}
	return s.end()
}

// InLink searches the target of a link.
func (f *MentionFinder) InLink(path string) Mentions {
	target, _ := os.Readlink(path) // most files are none
	return f.find([]byte(target), true)
}

// InReader searches all data of a reader.
func (f *MentionFinder) InReader(r io.Reader, size int64) Mentions {
	s := &mentionSearch{finder: f, left: size}
	_, _ = io.CopyBuffer(s, r, make([]byte, min(size+1, 64<<10))) // the caller's checksum finds what is lost
	return s.end()
}

// find searches some data. Unless that is the last, a directory at its end may be the start of a longer name.
func (f *MentionFinder) find(data []byte, isLast bool) (found Mentions) {
	for i, dir := range f.dirs {
		for start := 0; len(dir) > 1 && found&(1<<i) == 0; {
			at := bytes.Index(data[start:], []byte(dir))
			if at < 0 {
				break
			}
			before, after := data[:start+at], data[start+at+len(dir):]
			if beginsPath(before) && endsName(after) && (isLast || len(after) > 1) {
				found |= 1 << i
			}
			start += at + 1
		}
	}
	return found
}

func isNameByte(c byte) bool {
	return c == '_' || c == '-' || c == '.' || '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
}

// beginsPath reports whether an absolute path can follow some data: not a name, but maybe an option, an escape or a binary length.
func beginsPath(before []byte) bool {
	start := len(before)
	for start > 0 && isNameByte(before[start-1]) {
		start--
	}
	word := before[start:]
	return len(word) == 0 || word[0] == '-' || len(word) == 1 && word[0] != '.' && (start == 0 || before[start-1] != '/')
}

// endsName reports whether some data can follow a whole name. A dot may end a sentence.
func endsName(after []byte) bool {
	after = bytes.TrimPrefix(after, []byte("."))
	return len(after) == 0 || !isNameByte(after[0])
}

// mentionSearch searches the data that is written to it.
type mentionSearch struct {
	finder *MentionFinder
	left   int64
	tail   []byte // a match may span two writes
	found  Mentions
}

// tailSlack is what a tail has around the longest directory.
const tailSlack = 8

func (s *mentionSearch) Write(p []byte) (int, error) {
	data := p[:min(int64(len(p)), s.left)]
	if s.left -= int64(len(data)); len(s.tail) > 0 {
		data = append(s.tail, data...)
	}
	s.found |= s.finder.find(data, false)
	longest := 0
	for _, dir := range s.finder.dirs {
		longest = max(longest, len(dir))
	}
	s.tail = bytes.Clone(data[max(0, len(data)-longest-tailSlack):])
	return len(p), nil
}

func (s *mentionSearch) end() Mentions { return s.found | s.finder.find(s.tail, true) }
