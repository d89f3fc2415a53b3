package deliver

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
)

// Digest returns the SHA-256 of a file in hexadecimal, or "" if it is not a regular file that can be read.
func Digest(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return ""
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// SameContent reports whether two paths are regular files that are known to have the same content.
func SameContent(a, b string) bool {
	isEqual, _ := compare(Host, a, b)
	return isEqual
}

func compare(fsys FS, a, b string) (isEqual, isLinked bool) {
	infoA, err := fsys.Lstat(a)
	if err != nil || !infoA.Mode().IsRegular() {
		return false, false
	}
	infoB, err := fsys.Lstat(b)
	if err != nil || !infoB.Mode().IsRegular() || infoA.Size() != infoB.Size() {
		return false, false
	}
	fileA, errA := open(fsys, a)
	fileB, errB := open(fsys, b)
	defer func() { _, _ = fileA.Close(), fileB.Close() }() // only read; Close accepts nil
	return errA == nil && errB == nil && sameBytes(fileA, fileB), os.SameFile(infoA, infoB)
}

// sameBytes stops at the first difference.
func sameBytes(a, b io.Reader) bool {
	const blockBytes = 32 << 10
	blockA, blockB := make([]byte, blockBytes), make([]byte, blockBytes)
	for {
		n, errA := io.ReadFull(a, blockA)
		m, errB := io.ReadFull(b, blockB)
		if !bytes.Equal(blockA[:n], blockB[:m]) {
			return false
		}
		if n == 0 {
			return errors.Is(errA, io.EOF) && errors.Is(errB, io.EOF)
		}
	}
}
