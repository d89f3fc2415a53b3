package containerd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	helpers "github.com/docker/docker-credential-helpers/credentials"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// DockerConfigVariable is the environment variable that names a docker config with the node's credentials.
	DockerConfigVariable = "SHEAF_CONTAINERD_DOCKER_CONFIG"

	helperPrefix = "docker-credential-"
	// helperTimeout bounds a credential helper, which may query a cloud's API for a token.
	helperTimeout = time.Minute
	// maxHelperMessage bounds the quote of a helper's failure, in characters.
	maxHelperMessage = 300
	// dockerHubKey is the name under which `docker login` stores Docker Hub's credentials.
	dockerHubKey = "https://index.docker.io/v1/"
)

// keychain has the credentials for one pull: the job's for the image's registry, and the node's for the hosts that its
// docker config names. Only the node's config can name a helper.
type keychain struct {
	domain string
	job    credentials
	node   dockerConfig
	id     string // equal for equal credentials
	isUser bool   // the node is a user's machine, and its config that of `docker login`
}

// newKeychain reads the job's secret and the node's docker config. Both may be empty.
func newKeychain(domain string, secret []byte, nodeFile string) (*keychain, error) {
	job, err := parseCredentials(secret, domain)
	if err != nil {
		return nil, err
	}
	k := &keychain{domain: domain, job: job}
	var data []byte
	if nodeFile != "" {
		if data, err = os.ReadFile(nodeFile); err != nil {
			return nil, sheaf.Unavailable.New("read the node's client.containerd.docker_config").WithCause(err)
		}
		if json.Unmarshal(data, &k.node) != nil { // the error may quote a password
			return nil, sheaf.Unavailable.Errorf("the node's %s is not the JSON of a docker config", nodeFile)
		}
	}
	k.id = accessID(slices.Concat(secret, data))
	return k, nil
}

// lookup returns the credentials for a registry or mirror. They go to that host, and to the token server that it names.
func (k *keychain) lookup(ctx context.Context, host string) (credentials, error) {
	if k.job != (credentials{}) && registryDomain(host) == registryDomain(k.domain) {
		return k.job, nil
	}
	name := k.node.helper(host)
	if k.isUser && registryDomain(host) == registryDomain(k.domain) { // the user has chosen that registry, as with `docker pull`
		name = cmp.Or(name, k.node.CredsStore)
	}
	if name != "" {
		found, err := runHelper(ctx, name, host)
		if err != nil {
			msg := fmt.Sprintf("the node's credential helper %q failed for %s", helperPrefix+name, host)
			return credentials{}, sheaf.Unavailable.New(msg).WithCause(err)
		}
		if found != (credentials{}) {
			return found, nil
		}
	}
	found, err := k.node.inlineCredentials(host)
	if err != nil {
		return credentials{}, sheaf.Unavailable.Errorf("the node's docker config for %s %v", host, err)
	}
	return found, nil
}

// remedy says how to pull an image that the registry denies.
func (k *keychain) remedy() string {
	if k.isUser {
		return fmt.Sprintf("run `docker login %[1]s` or `podman login %[1]s`", k.domain)
	}
	remedy := "give config { " + sheaf.RegistrySecret + " = … } a secret that may read it"
	if k.node.CredsStore != "" && k.node.helper(k.domain) == "" { // the node has a helper that was not used
		remedy += fmt.Sprintf(", or list %s under credHelpers in the node's docker config", k.domain)
	}
	return remedy
}

// runHelper gets credentials by Docker's protocol for helpers. They are not cached: tokens expire, and helpers have caches.
func runHelper(ctx context.Context, name, host string) (credentials, error) {
	if strings.Contains(name, "/") {
		return credentials{}, errors.New("a helper is named without its directory, and found in PATH")
	}
	host = registryDomain(host)
	if host == "docker.io" {
		host = dockerHubKey
	}
	ctx, stop := context.WithTimeout(ctx, helperTimeout)
	defer stop()
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, helperPrefix+name, "get")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(host), &stdout, &stderr
	cmd.WaitDelay = time.Second // a child may keep the pipes open
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		message := strings.TrimSpace(stdout.String()) // the protocol puts errors there
		if helpers.IsErrCredentialsNotFoundMessage(message) {
			return credentials{}, nil
		}
		if strings.Contains(message, "{") { // it may be credentials
			message = ""
		}
		message = cmp.Or(strings.TrimSpace(stderr.String()), message)
		if message != "" {
			err = fmt.Errorf("%w: %.*s", err, maxHelperMessage, message)
		}
		return credentials{}, err
	}
	var reply helpers.Credentials
	if json.Unmarshal(stdout.Bytes(), &reply) != nil {
		return credentials{}, errors.New("its output is not the JSON of credentials")
	}
	if reply.Username == "<token>" {
		reply.Username = "" // a refresh token
	}
	return credentials{reply.Username, reply.Secret}, nil
}
