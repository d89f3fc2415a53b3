package kube

import (
	"bytes"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
)

// maxRoots leaves room for the rest of a Secret. The usual bundle has a third of that.
const maxRoots = 700 << 10

// systemBundles are where systems keep their root certificates. macOS has the last one beside its keychain.
var systemBundles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
	"/etc/ssl/cert.pem"}

// trustedRoots returns the root certificates that this process trusts, in PEM. Many images have none, so the agent in a pod needs them to
// reach a bucket. Nothing but certificates is copied, because a bundle may contain a key.
func trustedRoots() string {
	files := []string{os.Getenv("AWS_CA_BUNDLE")}
	for _, dir := range filepath.SplitList(os.Getenv("SSL_CERT_DIR")) {
		entries, _ := os.ReadDir(dir) // Go ignores a missing one too
		for _, entry := range entries {
			files = append(files, filepath.Join(dir, entry.Name()))
		}
	}
	if own := os.Getenv("SSL_CERT_FILE"); own != "" {
		files = slices.Insert(files, 1, own)
	}
	var roots bytes.Buffer
	seen := map[string]bool{}
	for _, file := range append(files, systemBundles...) {
		rest, _ := os.ReadFile(file) // most do not exist
		for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
			encoded := pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})
			if block.Type == "CERTIFICATE" && !seen[string(block.Bytes)] && roots.Len()+len(encoded) <= maxRoots {
				seen[string(block.Bytes)] = true
				roots.Write(encoded)
			}
		}
	}
	return roots.String()
}
