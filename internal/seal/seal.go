// Package seal encrypts and decrypts secrets for storage on servers, with AES-256-GCM. The key is in a file on every
// server and never in the log. Several keys may be in use, so that a key can be replaced without interruption: the
// first one encrypts, and all of them decrypt.
//
// Keys is immutable and may be used concurrently.
package seal

import (
	"bufio"
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	keySize = 32 // AES-256
	idSize  = 4  // bytes of a key's hash that identify it
	// version is the first byte of sealed values, so that another cipher can be added.
	version = 1
	// maxKeys limits the number of keys in the file: a replaced key soon becomes unnecessary.
	maxKeys = 16
	// maxFile is much more than maxKeys lines with comments.
	maxFile = 64 << 10
)

// Overhead is the difference in length between a sealed value and the original, in bytes.
const Overhead = 1 + idSize + 12 + 16

// ErrNoKey is wrapped by Open if the value was sealed with an unknown key.
var ErrNoKey = errors.New("this server does not have the key that sealed it")

// ErrCorrupt is wrapped by Open if the key is known, but the data was changed or sealed for another label.
var ErrCorrupt = errors.New("it is corrupt, or was sealed for another secret")

// Keys holds the keys of a server, at least one.
type Keys struct {
	// Held, if set, returns the value for a label that was never sealed, or nil. Open prefers it.
	Held func(label string) []byte

	keys []key
}

type key struct {
	id   [idSize]byte
	aead cipher.AEAD
}

// NewKey generates a key, in the form of a line of a key file.
func NewKey() string {
	b := make([]byte, keySize)
	_, _ = rand.Read(b) // never fails
	return base64.StdEncoding.EncodeToString(b)
}

// Parse parses a key file: one key per line in base64, newest first. Lines that begin with # are comments.
func Parse(data []byte) (*Keys, error) {
	k := &Keys{}
	lines := bufio.NewScanner(bytes.NewReader(data))
	for n := 1; lines.Scan(); n++ {
		line := bytes.TrimSpace(lines.Bytes())
		if len(line) == 0 || line[0] == '#' {
			continue
		}
		// Do not quote the line: it may be a key with a typo.
		b, err := base64.StdEncoding.DecodeString(string(line))
		if err != nil || len(b) != keySize {
			return nil, fmt.Errorf("line %d is not %d bytes in base64", n, keySize)
		}
		block, err := aes.NewCipher(b)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		aead, err := cipher.NewGCM(block)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		sum := sha256.Sum256(append([]byte("sheaf secrets key\x00"), b...))
		x := key{aead: aead}
		copy(x.id[:], sum[:])
		if k.find(x.id[:]) != nil {
			return nil, fmt.Errorf("line %d repeats an earlier key", n)
		}
		k.keys = append(k.keys, x)
	}
	switch {
	case lines.Err() != nil:
		return nil, lines.Err()
	case len(k.keys) == 0:
		return nil, errors.New("it contains no key")
	case len(k.keys) > maxKeys:
		return nil, fmt.Errorf("it contains %d keys, more than %d", len(k.keys), maxKeys)
	}
	return k, nil
}

// Load reads a key file. It rejects a file that other users can read.
func Load(path string) (*Keys, error) {
	invalid := func(err error) error {
		return sheaf.Invalid.New("read the key file for secrets, " + path).WithCause(err).WithField("server.secrets_key_file").
			WithHint("create the file with: agent secret keygen > " + path + " && chmod 600 " + path)
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, invalid(err)
	}
	if !info.Mode().IsRegular() || info.Size() > maxFile {
		return nil, invalid(errors.New("it is not a key file"))
	}
	if !IsPrivate(info) {
		return nil, invalid(fmt.Errorf("other users can read it: its mode is %04o", info.Mode().Perm()))
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, invalid(err)
	}
	k, err := Parse(data)
	if err != nil {
		return nil, invalid(err)
	}
	return k, nil
}

// LoadOrCreate loads a key file. If it does not exist, it first creates it with a new key.
func LoadOrCreate(path string) (*Keys, error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := createKeyFile(path, []byte(NewKey()+"\n")); err != nil {
			return nil, fmt.Errorf("create a key for secrets: %w", err)
		}
	}
	return Load(path)
}

// createKeyFile creates a complete file and syncs it to disk, before anything is sealed with its key.
func createKeyFile(path string, data []byte) error {
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".key-*") // creates it with mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); err != nil && !errors.Is(err, fs.ErrExist) { // unlike a rename, overwrites no key
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}

func (k *Keys) find(id []byte) *key {
	for i := range k.keys {
		if bytes.Equal(k.keys[i].id[:], id) {
			return &k.keys[i]
		}
	}
	return nil
}

// Newest returns the ID of the key that seals new values.
func (k *Keys) Newest() string { return hex.EncodeToString(k.keys[0].id[:]) }

// KeyID returns the ID of the key of a sealed value, or "" if the value has a different format.
func KeyID(sealed []byte) string {
	if len(sealed) < Overhead || sealed[0] != version {
		return ""
	}
	return hex.EncodeToString(sealed[1 : 1+idSize])
}

// Seal encrypts a value with the first key. Open needs the same label to decrypt it.
func (k *Keys) Seal(label string, value []byte) []byte {
	x := k.keys[0]
	out := make([]byte, 1+idSize+x.aead.NonceSize(), len(value)+Overhead)
	out[0] = version
	copy(out[1:], x.id[:])
	nonce := out[1+idSize:]
	_, _ = rand.Read(nonce) // never fails
	return x.aead.Seal(out, nonce, value, []byte(label))
}

// Open decrypts a value that was sealed for label. Its errors do not reveal the value.
func (k *Keys) Open(label string, sealed []byte) ([]byte, error) {
	if k.Held != nil && k.Held(label) != nil {
		return k.Held(label), nil
	}
	if len(sealed) < Overhead || sealed[0] != version {
		return nil, ErrCorrupt
	}
	id := sealed[1 : 1+idSize]
	x := k.find(id)
	if x == nil {
		return nil, fmt.Errorf("%w: it is key %x", ErrNoKey, id)
	}
	rest := sealed[1+idSize:]
	value, err := x.aead.Open(nil, rest[:x.aead.NonceSize()], rest[x.aead.NonceSize():], []byte(label))
	if err != nil {
		return nil, ErrCorrupt
	}
	return value, nil
}
