package tunnel

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// HandshakeTimeout limits the wait for a Hello, and for its Reply.
	HandshakeTimeout = 5 * time.Second
	// KeyLen is the length of a client's key in bytes.
	KeyLen = 32
	// maxFrame limits a Hello, which is read before its sender is authenticated, and a Reply.
	maxFrame = 4 << 10
)

// Purpose is what a connection is for.
type Purpose string

// The purposes.
const (
	Join  Purpose = "join"  // only the handshake: it checks the token and names the node
	Call  Purpose = "call"  // the client calls the leader, or other nodes through it
	Serve Purpose = "serve" // the leader calls the client
	Leave Purpose = "leave" // only the handshake: the leader forgets the node
)

// Hello is the client's first message on each connection.
type Hello struct {
	Purpose Purpose `json:"purpose"`
	Token   string  `json:"token"` // ID
	Secret  string  `json:"secret"`
	// Key is random, and exists only in the client's memory. It distinguishes the clients that share a token.
	Key []byte `json:"key"`
	// From is the client's address, as a follower that forwards the connection sees it.
	From string `json:"from,omitempty"`
}

// KeyDigest returns the form in which the log stores the key.
func (h *Hello) KeyDigest() string {
	sum := sha256.Sum256(h.Key)
	return hex.EncodeToString(sum[:])
}

// Node returns the ID of the client's node. It follows from the key, so that a client cannot choose it.
func (h *Hello) Node() sheaf.NodeID { return sheaf.NodeID(h.KeyDigest()[:16]) }

// Reply is the response to a Hello.
type Reply struct {
	Node sheaf.NodeID `json:"node,omitempty"`
	Name string       `json:"name,omitempty"`
	Pool string       `json:"pool,omitempty"`
	// Cores and Memory are those of the pool's template, if there is one.
	Cores  int        `json:"cores,omitempty"`
	Memory sheaf.Size `json:"memory,omitempty"`
	// ACL means that the cluster's users do not trust each other.
	ACL bool `json:"acl,omitempty"`

	Error  string `json:"error,omitempty"`
	Hint   string `json:"hint,omitempty"`
	Denied bool   `json:"denied,omitempty"` // no other attempt and no other server will succeed
}

// Err returns the reply's error, of class Denied or Unavailable, or nil.
func (r Reply) Err() error {
	switch {
	case r.Error == "":
		return nil
	case r.Denied:
		return sheaf.Denied.New(r.Error).WithHint(r.Hint)
	}
	return sheaf.Unavailable.New(r.Error).WithHint(r.Hint)
}

// Write sends a [Hello] or a [Reply].
func Write(w io.Writer, message any) error {
	b, err := json.Marshal(message)
	if err != nil {
		return err
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

// Read receives a [Hello] or a [Reply], and no byte beyond it.
func Read(r io.Reader, message any) error {
	var length [4]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n > maxFrame {
		return fmt.Errorf("the handshake has %d bytes; the limit is %d", n, maxFrame)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	return json.Unmarshal(b, message)
}
