// Package datatoken creates and verifies the tokens with which a client reads outputs of another client. The leader
// signs them with a key that it generates for its term and keeps only in memory. Nodes get the public key in their
// sessions, so they can verify tokens but not create them. A token names the run, the node that may use it, the
// outputs that it may read, and its expiry in cluster time, so a jump of a node's wall clock does not change its
// lifetime.
package datatoken

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// Lifetime is the lifetime of a token. It is checked only at the start of a call, and a node that reads many
	// outputs gets a new token with each list of them.
	Lifetime = 10 * time.Minute
	// maxKeys is the number of public keys that a node keeps. Tokens of an earlier leader remain valid for Lifetime,
	// and a cluster that changes its leader more often than this is not usable anyway.
	maxKeys = 8
	// maxClaims limits the size of a token from another node. Tokens are sent in a header.
	maxClaims = 12 << 10
	// domain separates these signatures from those for other purposes.
	domain = "sheaf data token 1\n"
	header = "sheaf-data-token-bin"
)

// Signer signs the tokens of one term.
type Signer struct{ key ed25519.PrivateKey }

// NewSigner generates the key of a term.
func NewSigner() *Signer {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		panic("datatoken: no randomness: " + err.Error())
	}
	return &Signer{key}
}

// Public returns the key with which nodes verify tokens.
func (s *Signer) Public() []byte { return s.key.Public().(ed25519.PublicKey) }

// Sign returns a token with the claims.
func (s *Signer) Sign(c *wire.DataClaims) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		panic("datatoken: claims cannot be encoded: " + err.Error()) // impossible: all strings are valid UTF-8
	}
	return append(ed25519.Sign(s.key, append([]byte(domain), b...)), b...)
}

// Keys holds the public keys that a node received from its leaders. The zero value has none, and rejects every token.
type Keys struct {
	mu        sync.Mutex
	public    []ed25519.PublicKey // newest last
	clockMs   int64               // cluster time when the newest one arrived
	clockTime time.Time           // the same moment, on the monotonic clock
}

// Add adds the key of a leader and sets the leader's cluster time.
func (k *Keys) Add(public []byte, clusterMs int64) {
	if len(public) != ed25519.PublicKeySize {
		return // the leader does not sign tokens
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.clockMs, k.clockTime = clusterMs, time.Now()
	k.public = slices.DeleteFunc(k.public, func(p ed25519.PublicKey) bool { return p.Equal(ed25519.PublicKey(public)) })
	k.public = append(k.public, slices.Clone(ed25519.PublicKey(public)))
	k.public = k.public[max(0, len(k.public)-maxKeys):]
}

// Check returns the claims of a valid token. An unknown signature is Unavailable, since a new leader may reach the reader before
// this node. Other errors have class Denied.
func (k *Keys) Check(token []byte) (*wire.DataClaims, error) {
	if len(token) < ed25519.SignatureSize || len(token) > maxClaims {
		return nil, denied("it is malformed", "")
	}
	signature, claims := token[:ed25519.SignatureSize], token[ed25519.SignatureSize:]
	message := append([]byte(domain), claims...)
	k.mu.Lock()
	known := slices.ContainsFunc(k.public, func(p ed25519.PublicKey) bool { return ed25519.Verify(p, message, signature) })
	now := k.clockMs + time.Since(k.clockTime).Milliseconds()
	k.mu.Unlock()
	if !known {
		return nil, sheaf.Unavailable.New("the data token was not signed by a leader that this node knows").WithField("data token").
			WithHint("try again with a new token: the servers may have a new leader")
	}
	c := &wire.DataClaims{}
	if err := proto.Unmarshal(claims, c); err != nil {
		return nil, denied("it cannot be read", "")
	}
	if c.ExpiresMs <= now {
		return nil, denied("it has expired", "request a new token")
	}
	return c, nil
}

func denied(reason, hint string) error {
	return sheaf.Denied.New("the data token is rejected: " + reason).WithField("data token").WithHint(hint)
}

// Allows returns an error if the claims do not cover a request for outputs of a run. nil outputs mean all outputs
// of the run.
func Allows(c *wire.DataClaims, run sheaf.RunID, outputs *wire.Executions) error {
	if c.Run != string(run) {
		return denied(fmt.Sprintf("it is for run %s, not for %s", c.Run, run), "")
	}
	if c.Push {
		return denied("it is for a push", "")
	}
	if c.Outputs == nil {
		return nil
	}
	if outputs == nil {
		return denied("it is for some outputs of the run, not for all", "")
	}
	for i, first := range outputs.First {
		end := uint64(first) + uint64(outputs.Count[i])
		for p := uint64(first); p < end; p++ { // stops at the first one that is not in c
			if p > math.MaxUint32 || !c.Outputs.Contains(uint32(p), outputs.Attempt[i]) {
				return denied(fmt.Sprintf("it is not for attempt %d at partition %d", outputs.Attempt[i], p), "")
			}
		}
	}
	return nil
}

// NewContext returns a context whose calls send the token.
func NewContext(ctx context.Context, token []byte) context.Context {
	if len(token) == 0 {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, header, string(token))
}

// FromContext returns the token sent with the call of ctx, or nil.
func FromContext(ctx context.Context) []byte {
	if v := metadata.ValueFromIncomingContext(ctx, header); len(v) > 0 {
		return []byte(v[0])
	}
	return nil
}
