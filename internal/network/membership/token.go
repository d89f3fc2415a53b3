// Package membership is how machines and regions join a cluster that signs its own certificates, and how they stay in it: the tokens, the
// protocol on the RPC port, and the files in a member's data directory. Package admission is the servers' side; DESIGN.md there explains
// both.
package membership

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Token admits members.
type Token struct {
	Role       sheaf.MemberRole // tells the joiner what to ask for; the stored token decides
	ID, Secret string
	CA         string // the CA's pki.KeyDigest
}

const (
	// MaxToken limits the text that is read as a token.
	MaxToken = 1 << 10
	// IDLen is the length of a token's ID.
	IDLen = 12
)

var tokenPattern = lazy.Regexp(`^sheaf-(client|server|region)-([0-9a-f]{12})-([0-9a-f]{32})-([0-9a-f]{64})$`)

// DeriveToken returns the token that follows from a secret seed. So a repeated `agent cluster init` prints the same tokens.
func DeriveToken(seed string, role sheaf.MemberRole, ca string) Token {
	mac := hmac.New(sha256.New, []byte(seed))
	mac.Write([]byte("admit a " + role))
	text := hex.EncodeToString(mac.Sum(nil))
	return Token{Role: role, ID: text[:IDLen], Secret: text[32:], CA: ca}
}

// ParseToken parses the result of Encode. It ignores white space, which mail and terminals add. Errors do not quote the text.
func ParseToken(text string) (Token, error) {
	m := tokenPattern.FindStringSubmatch(strings.Join(strings.Fields(text), ""))
	if m == nil {
		return Token{}, sheaf.Invalid.New("this is not a whole token of `agent cluster token`").WithField("token").
			WithHint("it begins with sheaf-client-, sheaf-server- or sheaf-region-, and has 123 characters")
	}
	return Token{Role: sheaf.MemberRole(m[1]), ID: m[2], Secret: m[3], CA: m[4]}, nil
}

// Encode returns the token as text, with its secret.
func (t Token) Encode() string { return fmt.Sprintf("sheaf-%s-%s-%s-%s", t.Role, t.ID, t.Secret, t.CA) }

// Digest returns the form in which the log stores a secret.
func Digest(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

// TokenDefaults returns how long and how often a token may be used, unless its creator says so. 0 uses are any number.
func TokenDefaults(role sheaf.MemberRole) (ttl time.Duration, uses int) {
	switch role {
	case sheaf.MemberServer:
		return time.Hour, 2
	case sheaf.MemberRegion:
		return time.Hour, 1
	default:
		return 24 * time.Hour, 0
	}
}
