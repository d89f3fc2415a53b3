package residue

import "testing"

func TestConnections(t *testing.T) {
	for data, want := range map[string]int{
		"sockets: used 4\nTCP: inuse 0 orphan 7 tw 0 alloc 9 mem 1\nUDP: inuse 3 mem 0\n": 0,
		"TCP: inuse 2 orphan 0 tw 1 alloc 9 mem 1\n":                                      3,
		"TCP: inuse 0 orphan 0 tw\n":                                                      -1,
		"TCP: in 0 orphan 0 tw 0 alloc\n":                                                 -1,
		"":                                                                                -1,
	} {
		if got := countTCPConnections([]byte(data)); got != want {
			t.Errorf("%q: %d, want %d", data, got, want)
		}
	}
}
