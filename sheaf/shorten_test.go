package sheaf

import "testing"

// TestShorten: names in messages were cut inside a character.
func TestShorten(t *testing.T) {
	for n, want := range []string{"…", "a…", "a…", "aé…", "aéb", "aéb"} {
		if got := Shorten("aéb", n); got != want {
			t.Errorf("%d bytes: got %q, want %q", n, got, want)
		}
	}
}
