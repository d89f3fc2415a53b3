package gossip

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/memberlist"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// keyLen is the length of generated keys: AES-256.
	keyLen = 32
	// maxKeys limits the keyring, because every foreign packet is tried with all of its keys.
	maxKeys = 8
	// idLen is the length of a key's ID in bytes. The ID is the beginning of the key's SHA-256.
	idLen = 6
)

// NewKey generates a key, in the format of the configuration.
func NewKey() string {
	var key [keyLen]byte
	_, _ = rand.Read(key[:]) // never fails
	return base64.StdEncoding.EncodeToString(key[:])
}

// ParseKey parses a key in base64. It must have 16, 24 or 32 bytes.
func ParseKey(s string) ([]byte, error) {
	key, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		return nil, errors.New("it is not in base64")
	}
	if err := memberlist.ValidateKey(key); err != nil {
		return nil, fmt.Errorf("it is %d bytes long, not 16, 24 or 32", len(key))
	}
	return key, nil
}

// KeyID returns the ID of a key, which does not reveal the key.
func KeyID(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:idLen])
}

// IsKeyID reports whether s has the format of a key ID.
func IsKeyID(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == idLen
}

// KeyIDs returns the sorted IDs of the keys that the pool can decrypt with, and the ID of the key that it encrypts
// with. Both are empty without encryption.
func (p *Pool) KeyIDs() (ids []string, primary string) {
	p.keyringMu.Lock()
	defer p.keyringMu.Unlock()
	if p.conf.Keyring == nil {
		return nil, ""
	}
	return slices.Sorted(slices.Values(p.keyIDs())), KeyID(p.conf.Keyring.GetPrimaryKey())
}

// keyIDs returns the IDs of the installed keys, the primary one first. The caller must hold p.keyringMu.
func (p *Pool) keyIDs() (ids []string) {
	for _, key := range p.conf.Keyring.GetKeys() {
		ids = append(ids, KeyID(key))
	}
	return ids
}

// InstallKey adds a key for decryption. Adding an existing key is not an error.
func (p *Pool) InstallKey(key []byte) error {
	return p.changeKeys(func(ring *memberlist.Keyring) error {
		if p.key(KeyID(key)) == nil && len(ring.GetKeys()) >= maxKeys {
			return sheaf.Conflict.New("the keyring is full").WithLimitf("%d keys", maxKeys).WithHint("remove old ones first")
		}
		return ring.AddKey(key)
	})
}

// UseKey makes the pool encrypt with an installed key.
func (p *Pool) UseKey(id string) error {
	return p.changeKeys(func(ring *memberlist.Keyring) error {
		key := p.key(id)
		if key == nil {
			return sheaf.NotFound.Errorf("key %s is not installed", id).WithHint("install it first")
		}
		return ring.UseKey(key)
	})
}

// RemoveKey removes a key. Removing an unknown key is not an error; the key used for encryption cannot be removed.
func (p *Pool) RemoveKey(id string) error {
	return p.changeKeys(func(ring *memberlist.Keyring) error {
		key := p.key(id)
		if key == nil {
			return nil
		}
		if bytes.Equal(key, ring.GetPrimaryKey()) {
			return sheaf.Conflict.Errorf("key %s is in use", id).WithHint("use another one first")
		}
		return ring.RemoveKey(key)
	})
}

// key returns the installed key with an ID. The caller must hold p.keyringMu.
func (p *Pool) key(id string) []byte {
	for _, key := range p.conf.Keyring.GetKeys() {
		if KeyID(key) == id {
			return key
		}
	}
	return nil
}

// changeKeys changes the keyring and stores it. If it cannot be stored, the change is undone: otherwise the agent
// could not rejoin its pool after a restart.
func (p *Pool) changeKeys(change func(*memberlist.Keyring) error) error {
	p.keyringMu.Lock()
	defer p.keyringMu.Unlock()
	ring := p.conf.Keyring
	if ring == nil {
		return sheaf.Conflict.New("gossip is not encrypted, so there are no keys to change").
			WithHint("set gossip { key } in the configuration of every agent and restart them")
	}
	before, primary := slices.Clone(ring.GetKeys()), ring.GetPrimaryKey()
	if err := change(ring); err != nil {
		return err
	}
	if err := p.saveKeys(); err != nil {
		for _, key := range before {
			err = errors.Join(err, ring.AddKey(key))
		}
		err = errors.Join(err, ring.UseKey(primary))
		for _, key := range slices.Clone(ring.GetKeys()) {
			if !slices.ContainsFunc(before, func(k []byte) bool { return bytes.Equal(k, key) }) {
				err = errors.Join(err, ring.RemoveKey(key))
			}
		}
		return err
	}
	p.log.Info("gossip keys changed", "keys", p.keyIDs(), "primary", KeyID(ring.GetPrimaryKey()))
	return nil
}

// Keys returns the keys of an encrypted pool in base64, the primary one first.
func (p *Pool) Keys() []string {
	p.keyringMu.Lock()
	defer p.keyringMu.Unlock()
	return p.encodeKeys()
}

// ReplaceKeys takes over the result of Keys in another pool, as after a rotation that this agent has missed.
func (p *Pool) ReplaceKeys(encoded []string) error {
	if slices.Equal(encoded, p.Keys()) {
		return nil
	}
	keys, err := parseKeys(encoded)
	if err != nil {
		return err
	}
	return p.changeKeys(func(ring *memberlist.Keyring) (err error) {
		for _, key := range keys {
			err = errors.Join(err, ring.AddKey(key))
		}
		err = errors.Join(err, ring.UseKey(keys[0]))
		for _, key := range slices.Clone(ring.GetKeys()) {
			if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
				err = errors.Join(err, ring.RemoveKey(key))
			}
		}
		return err
	})
}

// encodeKeys implements Keys. The caller must hold p.keyringMu.
func (p *Pool) encodeKeys() (encoded []string) {
	for _, key := range p.conf.Keyring.GetKeys() {
		encoded = append(encoded, base64.StdEncoding.EncodeToString(key))
	}
	return encoded
}

// saveKeys replaces the keyring file atomically. The file has the keys in base64, primary key first.
func (p *Pool) saveKeys() error {
	if p.keyringFile == "" {
		return nil
	}
	b, err := json.MarshalIndent(p.encodeKeys(), "", "  ")
	if err != nil {
		return fmt.Errorf("encode the gossip keyring: %w", err)
	}
	if err = durable.MkdirAll(filepath.Dir(p.keyringFile), 0o700); err == nil {
		err = durable.WriteFile(p.keyringFile, append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("save the gossip keyring: %w", err)
	}
	return nil
}

// loadKeys returns the initial keyring, or nil for none. It uses the keyring file if it exists, and otherwise the
// configured key: after a rotation, the file is newer than the configuration.
func loadKeys(c Config) (*memberlist.Keyring, error) {
	if len(c.Key) == 0 {
		return nil, nil
	}
	if err := memberlist.ValidateKey(c.Key); err != nil {
		return nil, sheaf.Invalid.Errorf("the gossip key is %d bytes long", len(c.Key)).WithField("gossip.key").
			WithLimit("16, 24 or 32 bytes").WithHint("create one with `agent gossip keygen`")
	}
	keys := [][]byte{c.Key}
	if c.KeyringFile != "" {
		stored, err := readKeys(c.KeyringFile)
		if err != nil {
			return nil, sheaf.Invalid.New("the gossip keyring cannot be used").WithCause(err).WithField("gossip").
				WithHint("remove the file to start from the configured key")
		}
		if len(stored) > 0 {
			keys = stored
		}
		if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, c.Key) }) {
			c.Logger.Warn("ignoring the configured gossip key: it is not in the keyring file, which takes precedence; was the key rotated?",
				"keyring", c.KeyringFile, "configured", KeyID(c.Key), "primary", KeyID(keys[0]))
		}
	}
	ring, err := memberlist.NewKeyring(keys[1:], keys[0])
	if err != nil {
		return nil, fmt.Errorf("create the gossip keyring: %w", err)
	}
	return ring, nil
}

func readKeys(path string) ([][]byte, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var encoded []string
	if err := json.Unmarshal(b, &encoded); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	keys, err := parseKeys(encoded)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return keys, nil
}

func parseKeys(encoded []string) (keys [][]byte, err error) {
	if len(encoded) == 0 || len(encoded) > maxKeys {
		return nil, fmt.Errorf("it has %d keys, not 1 to %d", len(encoded), maxKeys)
	}
	for i, s := range encoded {
		key, err := ParseKey(s)
		if err != nil {
			return nil, fmt.Errorf("key %d: %w", i+1, err)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// joinFailureReason explains memberlist's error in plain words, if it is about keys or names.
func joinFailureReason(name string, err error) string {
	if err == nil { // there was a response, but still no other member
		return "the agent there is this one, or has the same name, " + name + ": each agent needs its own name"
	}
	s := strings.ToLower(err.Error())
	switch {
	case isOtherCluster(err):
		return errOtherCluster.Error()
	case strings.Contains(s, "no installed keys could decrypt"):
		return "the pool uses another gossip key"
	case strings.Contains(s, "remote state is encrypted and encryption is not configured") && !strings.Contains(s, "remote error"):
		return "the pool is encrypted, and this agent has no gossip key"
	case strings.Contains(s, "encryption is configured but remote state is not encrypted"):
		return "this agent has a gossip key, and the pool is not encrypted"
	}
	return "no member of this region answers there"
}
