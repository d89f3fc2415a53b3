package connection

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/userfile"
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
	return strings.TrimSpace(string(userfile.ToUTF8(token))), nil
}
