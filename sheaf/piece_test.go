package sheaf

import "testing"

func TestPieceIdentity(t *testing.T) {
	for _, p := range []Piece{
		{File: "a.csv", Identity: "stat:5:7", Length: 5},
		{File: "what? 100%&a=b \xff\n.csv.gz", Identity: `etag:"x&of=y"`, Header: 3, Offset: 10, Length: 20, Compression: Gzip, From: 1,
			To: 9, Skip: 4, SHA256: "abc"},
	} {
		got, err := ParsePiece(p.String())
		if err != nil || got != p || !IsPiece(p.String()) {
			t.Errorf("%s: got %+v (%v), want %+v", p.String(), got, err, p)
		}
		if content, everywhere := PieceContent(p.String()); everywhere != (p.SHA256 != "") || everywhere && content != "sha256:"+p.SHA256 {
			t.Errorf("%s: got content %q, %t, want the digest only if it is known", p.String(), content, everywhere)
		}
	}
	for _, bad := range []string{"stat:5:7", "piece:a", "piece:?of=x", "piece:../a?of=x", "piece:%2e%2e?of=x", "piece:a%2fb?of=x",
		"piece:a?of=x&length=-1", "piece:a?of=x&compression=lzw", "piece:a?length=1"} {
		if _, err := ParsePiece(bad); ClassOf(err) != Internal {
			t.Errorf("%s: %v", bad, err)
		}
		if IdentityText(bad) != bad {
			t.Errorf("%s: got %s, want it unchanged", bad, IdentityText(bad))
		}
	}
}
