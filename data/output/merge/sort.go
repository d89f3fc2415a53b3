package merge

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxRuns limits the spilled runs in one merge pass. Each has an open descriptor and a buffer.
	maxRuns = 64
	// runBuffer is the buffer size for a spilled run in bytes.
	runBuffer = 64 << 10
	// itemCost is the memory in bytes for an item and its digest, without its names.
	itemCost = 304
)

// item is a partition's file during a merge.
type item struct {
	output    uint32 // index in the job's outputs
	partition uint32
	attempt   uint32
	node      uint32
	origin    string // path in the partition's output, if it was changed
	file      sheaf.File
	top       Top

	target      string // for a link, its target in the partition's output, with all links resolved
	maybeTarget bool   // it may be the target of a link of the partition
	replaced    bool   // another partition's file replaced it
	needsRelink bool   // it is a link whose target must be updated
}

// order compares items.
type order func(a, b *item) int

// bytewise is the order of a merged manifest.
func bytewise(a, b *item) int {
	return cmp.Or(cmp.Compare(a.output, b.output), strings.Compare(a.file.Path, b.file.Path), cmp.Compare(a.partition, b.partition))
}

// byTree sorts the items below a path directly after it: "a", "a/b", "a.b".
func byTree(a, b *item) int {
	return cmp.Or(cmp.Compare(a.output, b.output), compareTree(a.file.Path, b.file.Path), cmp.Compare(a.partition, b.partition))
}

// compareTree compares bytewise, except that '/' sorts before all other bytes.
func compareTree(a, b string) int {
	n := min(len(a), len(b))
	for i := 0; i < n; i++ {
		if x, y := a[i], b[i]; x != y {
			switch {
			case x == '/':
				return -1
			case y == '/':
				return 1
			}
			return cmp.Compare(x, y)
		}
	}
	return cmp.Compare(len(a), len(b))
}

// sorter sorts items. It spills to unnamed temporary files when it exceeds its memory limit.
type sorter struct {
	dir     string
	limit   int64 // bytes in memory
	compare order
	items   []*item
	size    int64
	runs    []*sortedRun
}

func (s *sorter) add(it *item) error {
	clone := *it
	s.items = append(s.items, &clone)
	s.size += itemCost + int64(len(it.file.Path)+len(it.origin)+len(it.file.Link)+len(it.file.Header)+len(it.top.text))
	if s.size < s.limit {
		return nil
	}
	s.sort()
	run, err := s.spill(func(put func(*item) error) error {
		for i := range s.items {
			if err := put(s.items[i]); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.runs = append(s.runs, run)
	clear(s.items)
	s.items, s.size = s.items[:0], 0
	if len(s.runs) < maxRuns {
		return nil
	}
	if run, err = s.spill(s.mergeRuns); err != nil {
		return err
	}
	for _, r := range s.runs {
		r.f.Close()
	}
	s.runs = append(s.runs[:0], run)
	return nil
}

func (s *sorter) sort() {
	slices.SortFunc(s.items, s.compare)
}

// each passes all items to fn in order; fn may keep them. It can be called only once.
func (s *sorter) each(fn func(*item) error) error {
	s.sort()
	if len(s.runs) == 0 {
		for i := range s.items {
			if err := fn(s.items[i]); err != nil {
				return err
			}
		}
		return nil
	}
	return s.mergeRuns(fn)
}

func (s *sorter) close() {
	for _, r := range s.runs {
		r.f.Close()
	}
	s.runs, s.items = nil, nil
}

// mergeRuns merges the spilled runs and the items in memory.
func (s *sorter) mergeRuns(fn func(*item) error) error {
	var heads []*sortedRun // a heap; the items in memory are a run without a file
	all := append(slices.Clone(s.runs), &sortedRun{items: s.items})
	for _, r := range all {
		ok, err := r.next()
		if err != nil {
			return err
		}
		if ok {
			heads = append(heads, r)
		}
	}
	less := func(i, j int) bool { return s.compare(&heads[i].head, &heads[j].head) < 0 }
	down := func(i int) {
		for {
			k := 2*i + 1
			if k >= len(heads) {
				return
			}
			if k+1 < len(heads) && less(k+1, k) {
				k++
			}
			if !less(k, i) {
				return
			}
			heads[i], heads[k] = heads[k], heads[i]
			i = k
		}
	}
	for i := len(heads)/2 - 1; i >= 0; i-- {
		down(i)
	}
	for len(heads) > 0 {
		it := heads[0].head
		if err := fn(&it); err != nil {
			return err
		}
		ok, err := heads[0].next()
		if err != nil {
			return err
		}
		if !ok {
			heads[0] = heads[len(heads)-1]
			heads = heads[:len(heads)-1]
		}
		down(0)
	}
	return nil
}

// sortedRun is a sorted sequence of items, usually in a file.
type sortedRun struct {
	f     *os.File
	buf   *bufio.Reader
	items []*item // for a run in memory
	head  item
	line  []byte
}

func (s *sorter) spill(all func(put func(*item) error) error) (*sortedRun, error) {
	f, err := tempfile.Create(s.dir)
	if err != nil {
		return nil, fmt.Errorf("spill merge: %w", err)
	}
	w := bufio.NewWriterSize(f, runBuffer)
	var line []byte
	err = all(func(it *item) error {
		line = it.encode(line[:0])
		var n [binary.MaxVarintLen64]byte
		_, _ = w.Write(n[:binary.PutUvarint(n[:], uint64(len(line)))]) // the next write returns any error
		_, err := w.Write(line)
		return err
	})
	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("spill merge: %w", err)
	}
	return &sortedRun{f: f, buf: bufio.NewReaderSize(f, runBuffer)}, nil
}

// next reads the next item into head. It returns false at the end.
func (r *sortedRun) next() (bool, error) {
	if r.f == nil {
		if len(r.items) == 0 {
			return false, nil
		}
		r.head, r.items = *r.items[0], r.items[1:]
		return true, nil
	}
	n, err := binary.ReadUvarint(r.buf)
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	if err == nil {
		r.line = slices.Grow(r.line[:0], int(n))[:n]
		_, err = io.ReadFull(r.buf, r.line)
	}
	if err != nil {
		return false, fmt.Errorf("read spilled merge: %w", err)
	}
	r.head = decodeItem(r.line)
	return true, nil
}

func (it *item) encode(b []byte) []byte {
	for _, v := range [...]uint64{uint64(it.output), uint64(it.partition), uint64(it.attempt), uint64(it.node), uint64(it.file.Size),
		uint64(it.file.Mode)} {
		b = binary.AppendUvarint(b, v)
	}
	b = binary.AppendVarint(b, it.file.Modified.Unix())
	b = binary.AppendUvarint(b, uint64(it.file.Modified.Nanosecond()))
	b = append(b, 0)
	for i, flag := range [...]bool{it.maybeTarget, it.replaced, it.needsRelink, it.file.NoNewline, it.top.isCompressed} {
		if flag {
			b[len(b)-1] |= 1 << i
		}
	}
	for _, s := range [...]string{it.file.Path, it.origin, it.file.Link, it.file.SHA256, it.target, it.file.Header, it.top.text} {
		b = binary.AppendUvarint(b, uint64(len(s)))
		b = append(b, s...)
	}
	return b
}

// decodeItem decodes an item encoded by this process, so a failure is a bug.
func decodeItem(b []byte) (it item) {
	r := bytes.NewReader(b)
	number := func() uint64 {
		v, err := binary.ReadUvarint(r)
		if err != nil {
			panic(fmt.Sprintf("merge: spilled item %q: %v", b, err))
		}
		return v
	}
	it.output, it.partition, it.attempt, it.node = uint32(number()), uint32(number()), uint32(number()), uint32(number())
	it.file.Size, it.file.Mode = int64(number()), uint32(number())
	sec, err := binary.ReadVarint(r)
	if err != nil {
		panic(fmt.Sprintf("merge: spilled item %q: %v", b, err))
	}
	it.file.Modified = time.Unix(sec, int64(number())).UTC()
	flags := number()
	it.maybeTarget, it.replaced, it.needsRelink, it.file.NoNewline = flags&1 != 0, flags&2 != 0, flags&4 != 0, flags&8 != 0
	it.top.isCompressed = flags&16 != 0
	for _, s := range [...]*string{&it.file.Path, &it.origin, &it.file.Link, &it.file.SHA256, &it.target, &it.file.Header, &it.top.text} {
		n := int(number())
		offset := len(b) - r.Len()
		*s = string(b[offset : offset+n])
		_, _ = r.Seek(int64(n), io.SeekCurrent)
	}
	return it
}
