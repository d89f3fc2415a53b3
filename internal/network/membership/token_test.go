package membership

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func FuzzParseToken(f *testing.F) {
	valid := DeriveToken("seed", sheaf.MemberClient, strings.Repeat("a", 64))
	if got, err := ParseToken(" " + valid.Encode()[:50] + "\r\n" + valid.Encode()[50:]); err != nil || got != valid {
		f.Fatalf("got %+v, %v, want %+v", got, err, valid)
	}
	f.Add(valid.Encode())
	f.Add(valid.Encode()[:100])
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseToken(text)
		again, _ := ParseToken(token.Encode())
		if err == nil && again != token || err != nil && strings.Contains(err.Error(), valid.Secret) {
			t.Errorf("got %+v and %v, want %+v, or an error without the secret", again, err, token)
		}
	})
}
