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

// TestRenamedHost: a server whose host was renamed no longer started.
func TestRenamedHost(t *testing.T) {
	owner, renamed := host{"name", "system", "hardware"}, host{"new", "system", "hardware"}
	if owner.isRenamed(renamed, []string{"127.0.0.1", "192.0.2.1", "0.0.0.0", ""}) {
		t.Error("got a renamed host, want a clone: it has only the loopback address")
	}
}
