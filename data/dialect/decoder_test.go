package dialect

import "testing"

func TestToUTF8(t *testing.T) {
	for saved, want := range map[string]string{"": "", "a": "a", "plain \xff": "plain \xff", "\ufeffé": "é", "\xff\xfea\x00\xe9\x00": "aé",
		"\xfe\xff\x00a": "a", "\xff\xfe\x00\x00a\x00\x00\x00": "a"} {
		if got := string(ToUTF8([]byte(saved))); got != want {
			t.Errorf("%q: got %q, want %q", saved, got, want)
		}
	}
}
