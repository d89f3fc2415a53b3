// Package tunnel connects transient clients to their region's leader. A transient client has no certificate and no listener: it dials
// any server, directly, through an HTTPS proxy or over a pipe, and sends a [Hello] with its join token and its key. Followers forward the
// connection to the leader. After the leader's [Reply] the connection carries gRPC, in the direction that its [Purpose] implies.
package tunnel

import (
	"encoding/base64"
	"encoding/json"
	"net"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// tokenPrefix names the format, and lets secret scanners recognize a token.
	tokenPrefix = "sheaf-join-1."
	// MaxToken is the maximum length of a token. One CA certificate takes less than 1 KiB of it.
	MaxToken = 64 << 10
	// TokensDir is the name of the directory in which launchers store tokens, each in a directory of its pool. Clients hide it.
	TokensDir = "sheaf-pools"
)

// Token is everything that a transient client needs to join.
type Token struct {
	ID      string   `json:"id"`
	Secret  string   `json:"secret"`
	Region  string   `json:"region"`
	Servers []string `json:"servers"`       // host:port of RPC listeners
	CAs     [][]byte `json:"cas,omitempty"` // in DER; none if the cluster has no TLS
}

// Encode returns the token as one line.
func (t Token) Encode() string {
	b, _ := json.Marshal(t) // strings and bytes cannot fail
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// ParseToken decodes a token. It ignores a byte order mark and white space, which editors and mail programs add. Errors do not quote the
// input, which may be a secret.
func ParseToken(s string) (Token, error) {
	invalid := func(reason string) (Token, error) {
		return Token{}, sheaf.Invalid.New("invalid join token: " + reason).WithField("token").
			WithHint("create one with `agent pool token POOL > FILE`")
	}
	s = strings.Join(strings.Fields(string(textfile.Decode([]byte(s)))), "")
	encoded, ok := strings.CutPrefix(s, tokenPrefix)
	switch {
	case s == "":
		return invalid("it is empty")
	case !ok:
		return invalid("it does not start with " + strconv.Quote(tokenPrefix))
	}
	var t Token
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(b, &t) != nil || t.ID == "" || t.Secret == "" || t.Region == "" || len(t.Servers) == 0 {
		return invalid("it is truncated or corrupt")
	}
	for _, address := range t.Servers {
		if CheckAddress(address) != nil {
			return invalid("it is truncated or corrupt")
		}
	}
	return t, nil
}

// CheckAddress returns an error unless address is host:port.
func CheckAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	n, portErr := strconv.ParseUint(port, 10, 16)
	if err != nil || portErr != nil || n == 0 || host == "" ||
		strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || r == '/' }) {
		return sheaf.Invalid.Errorf("invalid server address %q", address).WithField("servers").
			WithHint("write the host and the RPC port, as in sheaf.example.org:7611")
	}
	return nil
}
