package schemes

import "testing"

func TestCIDHint(t *testing.T) {
	const v0, v1 = "QmT78zSuBmuS4z925WZfrqQ1qHaJ56DQaTfyMUF7F8ff5o", "bafkreifjjcie6lypi6ny7amxnfftagclbuxndqonfipmb64f2km2devei4"
	for path, want := range map[string]string{
		v0: v0, "/home/me/" + v1: v1, "/ipfs/" + v1 + "/cats/": v1 + "/cats", v0 + "/*.jpg": v0 + "/*.jpg",
		"/srv/photos": "", v0 + ".jpg": "", "x" + v1: "",
	} {
		if want != "" {
			want = "to read a CID, write ipfs://" + want
		}
		if got := CIDHint(path); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}
