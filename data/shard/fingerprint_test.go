package shard

import (
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestReplicates: with reuse, all equal rows got the result of the first.
func TestReplicates(t *testing.T) {
	prints := func(values ...string) (list []Fingerprint) {
		f := NewFingerprinter(&sheaf.Job{Split: &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"n"}}}})
		for i, value := range values {
			list = append(list, f.Fingerprint(&View{Index: i, Key: sheaf.RowKey([]string{value})}))
		}
		return list
	}
	alone, before, after := prints("a"), prints("a", "a"), prints("b", "a", "a", "a")
	if before[0] != alone[0] || before[0] != after[1] || before[1] != after[2] {
		t.Errorf("got %x and %x, want the nth of equal rows to keep its fingerprint", before, after)
	}
	if after[1] == after[2] || after[1] == after[3] || after[2] == after[3] {
		t.Errorf("got %x, want different fingerprints", after)
	}
}
