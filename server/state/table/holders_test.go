package table

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestHoldersRememberTheRunner(t *testing.T) {
	both := Holders{Node: 1, Copy: 2}
	for name, c := range map[string]struct {
		got, want Holders
		ranOn     uint32
	}{
		"swapped":                     {both.Swapped(), Holders{2, 1, RanOnCopy}, 1},
		"swapped twice":               {both.Swapped().Swapped(), both, 1},
		"without the copy":            {both.Without(2), Holders{Node: 1}, 1},
		"without the runner":          {both.Without(1), Holders{2, 0, RanElsewhere}, 0},
		"swapped, without the copy":   {both.Swapped().Without(2), Holders{Node: 1}, 1},
		"swapped, without the runner": {both.Swapped().Without(1), Holders{2, 0, RanElsewhere}, 0},
		"replaced before":             {Holders{2, 3, RanElsewhere}.Swapped().Without(2), Holders{3, 0, RanElsewhere}, 0},
	} {
		if c.got != c.want || c.got.RanOn() != c.ranOn {
			t.Errorf("%s: got %+v, which ran on %d; want %+v and %d", name, c.got, c.got.RanOn(), c.want, c.ranOn)
		}
	}
	if (Holders{Node: 1}).Has(0) {
		t.Error("got node 0 as a holder, want none")
	}
}

// onFirstNode returns a table of two pages, whose partitions have succeeded on node 1. Only the last has failed there.
func onFirstNode() *Table {
	e := New(2 * pageSize).Edit()
	for i := range 2*pageSize - 1 {
		e.Set(i, Row{State: sheaf.PartitionSucceeded, Attempt: 1, Node: 1})
	}
	e.Set(2*pageSize-1, Row{State: sheaf.PartitionFailed, Attempt: 1, Node: 1})
	return e.Table()
}

func withHolders(t *Table, h Holders, partitions ...int) *Table {
	e := t.Edit()
	for _, i := range partitions {
		e.SetHolders(i, h)
	}
	return e.Table()
}

func TestCopiesAreCountedFoundAndDecoded(t *testing.T) {
	const last = 2*pageSize - 1
	before, firstPage := onFirstNode(), make([]int, pageSize)
	for i := range firstPage {
		firstPage[i] = i
	}
	copied := withHolders(withHolders(before, Holders{Node: 1, Copy: 2}, firstPage...), Holders{3, 1, RanOnCopy}, pageSize, last)
	d := NewDecoder(copied.Len())
	for k, b := range copied.Encoded() {
		if err := d.Page(k, slices.Clone(b)); err != nil {
			t.Fatal(err)
		}
	}
	for _, table := range []*Table{copied, d.Table()} {
		want := []NodeCount{{Node: 1, Committed: last - 1, Copies: 1}, {Node: 2, Copies: pageSize}, {Node: 3, Committed: 1}}
		if got := table.NodeCounts(); !slices.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if got := table.Row(last).Holders(); got != (Holders{3, 1, RanOnCopy}) || table.Digest() != copied.Digest() {
			t.Errorf("got %+v and digest %x, want the swapped holders and %x", got, table.Digest(), copied.Digest())
		}
		single := Search{Match: func(h Holders) bool { return h.Copy == 0 }, SkipsCopied: true}
		if got := slices.Collect(table.Find(0, pageSize+2, single)); !slices.Equal(got, []int{pageSize + 1, pageSize + 2}) {
			t.Errorf("without a copy: got %v, want the two after %d", got, pageSize)
		}
		onThird := Search{Match: func(h Holders) bool { return h.Has(3) }, WithFailed: true}
		if got := slices.Collect(table.Find(0, last, onThird)); !slices.Equal(got, []int{pageSize, last}) {
			t.Errorf("on node 3: got %v, want %d and %d", got, pageSize, last)
		}
	}
	if before.Holders(0).Copy != 0 || len(before.NodeCounts()) != 1 {
		t.Error("got copies in the earlier table, want it unchanged")
	}
}

// TestPagesWithoutCopiesKeepTheOldLayout: otherwise the digests of old logs would change.
func TestPagesWithoutCopiesKeepTheOldLayout(t *testing.T) {
	before := onFirstNode()
	copied := withHolders(before, Holders{Node: 1, Copy: 2}, 0)
	pages := maps.Collect(copied.Encoded())
	if len(pages[0]) != 78*pageSize || len(pages[1]) != 74*pageSize || copied.Digest() == before.Digest() {
		t.Errorf("got pages of %d and %d bytes, want 78 and 74 a row, and another digest", len(pages[0]), len(pages[1]))
	}
	dropped := withHolders(copied, Holders{Node: 1}, 0)
	isSame := maps.EqualFunc(maps.Collect(dropped.Encoded()), maps.Collect(before.Encoded()), bytes.Equal)
	if !isSame || dropped.Digest() != before.Digest() {
		t.Error("got other bytes or another digest after the drop, want those from before the copy")
	}
}

func TestSetClearsTheCopyOfAnotherAttempt(t *testing.T) {
	swapped := Holders{2, 1, RanOnCopy}
	for name, c := range map[string]struct {
		change func(*Row)
		want   Holders
		copies uint32
	}{
		"state":   {func(r *Row) { r.State = sheaf.PartitionPending }, Holders{Node: 2}, 0},
		"attempt": {func(r *Row) { r.Attempt++ }, Holders{Node: 2}, 0},
		"neither": {func(r *Row) { r.Losses++ }, swapped, 1},
	} {
		e := withHolders(onFirstNode(), swapped, 0).Edit()
		row := e.Row(0)
		c.change(&row)
		e.Set(0, row)
		if got := e.Table(); got.Row(0).Holders() != c.want || got.OnNode(1).Copies != c.copies {
			t.Errorf("%s: got %+v and %+v, want %+v and %d copies", name, got.Row(0).Holders(), got.OnNode(1), c.want, c.copies)
		}
	}
}
