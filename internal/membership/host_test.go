package membership

import "testing"

// TestHostsDiffer: a clone acted as its original. It may differ in a single field, but an unknown field is no difference.
func TestHostsDiffer(t *testing.T) {
	owner := host{"name", "system", "hardware"}
	for other, want := range map[host]bool{
		owner:                           false,
		{"name", "", ""}:                false,
		{"other", "system", "hardware"}: true,
		{"name", "other", "hardware"}:   true,
		{"name", "system", "other"}:     true,
	} {
		if got, reverse := owner.differsFrom(other), other.differsFrom(owner); got != want || reverse != want {
			t.Errorf("%+v: got %v, and %v in reverse, want %v", other, got, reverse, want)
		}
	}
}
