package registry

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
)

// loginFiles returns the files in which `podman login` and `docker login` store this user's credentials, in Podman's order.
func loginFiles() []string {
	home := cmp.Or(os.Getenv("HOME"), "/")
	podmanDefault := fmt.Sprintf("/run/containers/%d/auth.json", os.Getuid())
	if dir := os.Getenv("XDG_RUNTIME_DIR"); dir != "" {
		podmanDefault = filepath.Join(dir, "containers", "auth.json")
	}
	return []string{
		cmp.Or(os.Getenv("REGISTRY_AUTH_FILE"), podmanDefault),
		filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "containers", "auth.json"),
		filepath.Join(cmp.Or(os.Getenv("DOCKER_CONFIG"), filepath.Join(home, ".docker")), "config.json"),
	}
}

// UserFile returns the first of the user's files that has credentials or a helper for a repository, or "". It skips files that it
// cannot read, such as one that `sudo docker login` has left: a public image needs none.
func UserFile(repository string) string {
	for _, file := range loginFiles() {
		data, _ := os.ReadFile(file)
		c, err := ParseConfig(data)
		if err == nil && (c.Login(repository) != Login{} || cmp.Or(c.helper(repository), c.file.CredentialsStore) != "") {
			return file
		}
	}
	return ""
}
