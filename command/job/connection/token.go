package connection

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// maxTokenBytes limits the size of the token file.
const maxTokenBytes = 1024

// configFile returns the path of a file in the user's configuration directory, or "" if there is no such directory.
func configFile(name string) string {
	dir, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "sheaf", name)
}

// TokenFile returns the path of the file that has the token if neither a flag nor the environment sets one.
func TokenFile() string { return configFile("token") }

// readTokenFile returns the token in TokenFile, or "". It rejects a file that others can read, because the token may have leaked.
func readTokenFile() (string, error) {
	path := TokenFile()
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	var token []byte
	if err == nil {
		token, err = userfile.ReadFile(path, maxTokenBytes)
	}
	if err != nil {
		return "", fmt.Errorf("read the token: %w", err)
	}
	if mode := info.Mode().Perm(); !userfile.IsPrivate(uint32(mode)) {
		return "", exit.Usagef("others can read %s (mode %o): create another token, and run `chmod 600` on the file", path, mode)
	}
	if token = textfile.Decode(token); bytes.IndexByte(token, 0) >= 0 {
		return "", errors.New("the saved token has NUL bytes: save its file as UTF-8")
	}
	return strings.TrimSpace(string(token)), nil
}

// loginDigests returns the path of the file with the digests of the last two tokens that SaveLogin has saved.
func loginDigests() string { return configFile("token.login") }

func tokenDigest(secret string) string { return fmt.Sprintf("%x\n", sha256.Sum256([]byte(secret))) }

// CheckLoginFile returns an error unless SaveLogin may replace TokenFile. A token that the user has put there may be the only copy.
func CheckLoginFile() error {
	const remedy = "export SHEAF_TOKEN=$(agent login -q)"
	if TokenFile() == "" {
		return exit.Usagef("there is no configuration directory to save the token in\nset HOME, or run: %s", remedy)
	}
	old, err := readTokenFile()
	if err != nil || old == "" {
		return err
	}
	digests, _ := os.ReadFile(loginDigests()) // it may be missing
	if !strings.Contains(string(digests), tokenDigest(old)) {
		return exit.Usagef("%s has a token that is not from `agent login`\nmove the file away, or run: %s", TokenFile(), remedy)
	}
	return nil
}

// SaveLogin saves the token of a sign-in in TokenFile.
func SaveLogin(secret string) error {
	if err := CheckLoginFile(); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(TokenFile()), 0o700); err != nil {
		return fmt.Errorf("save the token: %w", err)
	}
	// The digest of the old token is kept, because that token stays if this is interrupted between the two files.
	old, _ := readTokenFile() // CheckLoginFile has read it
	if err := userfile.WritePrivate(loginDigests(), "token", tokenDigest(old)+tokenDigest(secret)); err != nil {
		return err
	}
	return userfile.WritePrivate(TokenFile(), "token", secret+"\n")
}
