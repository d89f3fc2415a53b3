package deps

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"os"
	"runtime"
	"slices"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/netfs"
)

// Stored contents are the time of their arrival, and then records: the length of a path, the path, and the numbers of a content. All are
// little-endian. A later record replaces an earlier one.
const (
	contentsHeadBytes = 8
	contentBytes      = 7*8 + 4
)

var errInvalidContents = errors.New("the digests of the files are invalid")

// contentsLog appends the changes of contents to their file.
type contentsLog struct {
	path    string // "" drops them
	pending []byte
	records int // in the file, and pending
}

func (l *contentsLog) add(path string, e *content) {
	if l.path != "" {
		l.pending = appendContent(l.pending, path, e)
		l.records++
	}
}

func appendContent(b []byte, path string, e *content) []byte {
	a := &e.recorded
	b = appendString(b, path)
	for _, v := range [...]uint64{uint64(a.size), uint64(a.modified), uint64(a.changed), a.inode, e.digest, e.actual, e.actualTime} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return binary.LittleEndian.AppendUint32(b, uint32(a.mode))
}

// NewContents returns contents that know no file.
func NewContents() *Contents {
	return &Contents{files: map[string]*content{}, relinked: map[string]bool{}}
}

// DecodeContents returns stored contents, and the size of their valid part. Empty data has none.
func DecodeContents(data []byte) (c *Contents, valid int) {
	c = &Contents{files: make(map[string]*content, len(data)/(2*contentBytes)), relinked: map[string]bool{}}
	if len(data) < contentsHeadBytes {
		return c, 0
	}
	d := decoder{rest: data}
	for c.arrived = int64(d.hash()); !d.invalid; c.log.records++ {
		if valid = len(data) - len(d.rest); len(d.rest) == 0 {
			break
		}
		path := d.string()
		e := &content{recorded: attributes{size: int64(d.hash()), modified: int64(d.hash()), changed: int64(d.hash()), inode: d.hash()},
			digest: d.hash(), actual: d.hash(), actualTime: d.hash()}
		e.recorded.mode = fs.FileMode(binary.LittleEndian.Uint32(d.take(4)))
		if path == "" || e.recorded.mode.Type()&^fs.ModeDir != 0 {
			d.fail()
		} else if !d.invalid {
			c.files[path] = e
		}
	}
	return c, valid
}

// ReadContents returns the contents in a file, which need not exist. It changes nothing, and reads no file in the background.
func ReadContents(path string) (*Contents, error) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	c, valid := DecodeContents(data)
	if valid < len(data) || valid == 0 {
		c.log.records = -1
	}
	return c, nil
}

// ImportContents returns the result of Export, as it arrives on this machine. own has what was known here, and may be nil.
func ImportContents(data []byte, own *Contents) (*Contents, error) {
	c, valid := DecodeContents(data)
	if valid < len(data) {
		return nil, errInvalidContents
	}
	c.arrived, c.log.records = netfs.Now(), -1
	if own != nil {
		c.Comparison = own.Comparison
	}
	for path, e := range c.files {
		e.actual, e.actualTime = 0, 0
		if own != nil && own.files[path] != nil && e.digest != 0 && own.files[path].digest == e.digest {
			e.actual, e.actualTime = own.files[path].actual, own.files[path].actualTime
		}
	}
	return c, nil
}

// IsEmpty reports whether no path is known.
func (c *Contents) IsEmpty() bool { return len(c.files) == 0 }

// AddNames gives each content the further paths that it may have after a move.
func (c *Contents) AddNames(names func(path string) []string) {
	added := map[string]*content{}
	for path, e := range c.files {
		for _, name := range names(path) {
			if name = contentKey(name); name != path {
				added[name] = new(*e)
			}
		}
	}
	maps.Copy(c.files, added)
	c.log.records = -1
}

// WriteFile replaces a file with the contents.
func (c *Contents) WriteFile(path string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	data := binary.LittleEndian.AppendUint64(make([]byte, 0, len(c.files)*2*contentBytes), uint64(c.arrived))
	for name, e := range c.files {
		data = appendContent(data, name, e)
	}
	if err := durable.Replace(path, data); err != nil {
		return err
	}
	c.log.pending, c.log.records = nil, len(c.files)
	return nil
}

// Open has new files read in the background, and has Flush append the changes to the file that the contents came from.
func (c *Contents) Open(path string) (err error) {
	if c.log.records < 0 || c.log.records > 2*len(c.files) { // its end is torn, or most of it is obsolete
		err = c.WriteFile(path)
	}
	c.log.path = path
	c.due.Read, c.due.Concurrency, c.large.Read = c.readLater, runtime.GOMAXPROCS(0), c.readLater
	c.due.Start()
	return err
}

// Flush stores the changes. It must precede the storing of stamps that depend on them.
func (c *Contents) Flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.log.pending) == 0 {
		return nil
	}
	f, err := os.OpenFile(c.log.path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	if err := durable.AppendAndClose(f, c.log.pending); err != nil {
		return err
	}
	c.log.pending = c.log.pending[:0]
	return nil
}

// Close ends the reading in the background, and calls Flush.
func (c *Contents) Close() error {
	c.due.Abort()
	c.large.Abort()
	return c.Flush()
}

// maxUnseen is how many more paths than it has seen a run keeps without asking whether they exist.
const maxUnseen = 10_000

// Compact forgets the files that are gone, if they may be most. Await must have returned.
func (c *Contents) Compact() error {
	c.mu.Lock()
	var unseen []string
	for path, e := range c.files {
		if !e.isSeen {
			unseen = append(unseen, path)
		}
	}
	seen := len(c.files) - len(unseen)
	c.mu.Unlock()
	if len(unseen) <= seen+maxUnseen {
		return nil
	}
	gone := slices.DeleteFunc(unseen, exists)
	c.mu.Lock()
	for _, path := range gone {
		delete(c.files, path)
	}
	c.mu.Unlock()
	return c.WriteFile(c.log.path)
}

// HasChanged reports whether Export would return something new.
func (c *Contents) HasChanged() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed
}

// Export returns the contents for another machine. It leaves out the files that are gone, unless keepsMissing is set.
func (c *Contents) Export(keepsMissing bool) []byte {
	c.mu.Lock()
	paths := slices.Sorted(maps.Keys(c.files))
	list := make([]content, len(paths))
	for i, path := range paths {
		list[i] = *c.files[path]
	}
	c.changed = false
	c.mu.Unlock()

	data := make([]byte, contentsHeadBytes)
	for i, path := range paths {
		if list[i].isSeen || keepsMissing || exists(path) {
			list[i].actual, list[i].actualTime = 0, 0
			data = appendContent(data, path, &list[i])
		}
	}
	return data
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
