package run

import "testing"

func TestNamesVariable(t *testing.T) {
	for text, want := range map[string]bool{"echo $N": true, "N=$(basename $1); echo $N": false, "a; export N=\"a b\"\necho ${N}": false,
		"N=${N:-1}\necho $N": true, "echo $N\nN=1\n": true, "N=1 make\necho $N": true, "if a; then\n  N=1\nfi\necho $N": true,
		"if a; then N=1; fi; echo $N": true, "N=1\nos.getenv('N')": true, "AN=1\necho $N": true} {
		if got := namesVariable(text, "N"); got != want {
			t.Errorf("%q: got %t, want %t", text, got, want)
		}
	}
}
