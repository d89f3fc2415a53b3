package registry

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
	dockerHub    = "docker.io"
	helperPrefix = "docker-credential-"
	// helperTimeout bounds a credential helper, which may query a cloud's API for a token.
	helperTimeout = time.Minute
	// maxHelperMessage bounds the quote of a helper's failure, in characters.
	maxHelperMessage = 300
	// dockerHubKey is the name under which `docker login` stores Docker Hub's credentials.
	dockerHubKey = "https://index.docker.io/v1/"
)

// Keychain has the logins for one pull: the job's for the image's registry, and the node's for the hosts that its
// docker config names. Only the node's config can name a helper.
type Keychain struct {
	// IsUser means that the node is a user's machine, and its config that of `docker login`.
	IsUser bool
	// Source has the bytes that the logins come from.
	Source []byte

	repository string
	job        Login
	node       *Config
}

// NewKeychain reads the job's secret and the node's docker config. Both may be empty.
func NewKeychain(repository string, secret []byte, nodeFile string) (*Keychain, error) {
	job, err := ParseSecret(secret, repository)
	if err != nil {
		return nil, err
	}
	var data []byte
	if nodeFile != "" {
		if data, err = os.ReadFile(nodeFile); err != nil {
			return nil, sheaf.Unavailable.New("read the node's client.containerd.docker_config").WithCause(err)
		}
	}
	node, err := ParseConfig(data)
	if err != nil {
		return nil, sheaf.Unavailable.Errorf("the node's %s %v", nodeFile, err)
	}
	return &Keychain{Source: slices.Concat(secret, data), repository: repository, job: job, node: node}, nil
}

// Lookup returns the login for a registry or mirror. It goes to that host, and to the token server that it names.
func (k *Keychain) Lookup(ctx context.Context, host string) (Login, error) {
	registry, path := splitKey(k.repository)
	if k.job != (Login{}) && Host(host) == registry {
		return k.job, nil
	}
	name := k.node.helper(host)
	if k.IsUser && Host(host) == registry { // the user has chosen that registry, as with `docker pull`
		name = cmp.Or(name, k.node.file.CredentialsStore)
	}
	if name != "" {
		found, err := runHelper(ctx, name, host)
		if err != nil {
			return Login{}, sheaf.Unavailable.Errorf("the node's credential helper %q failed for %s", helperPrefix+name, host).
				WithCause(err)
		}
		if found != (Login{}) {
			return found, nil
		}
	}
	return k.node.Login(host + "/" + path), nil
}

// Remedy says how to pull an image that the registry denies.
func (k *Keychain) Remedy() string {
	host := Host(k.repository)
	if k.IsUser {
		return fmt.Sprintf("run `docker login %[1]s` or `podman login %[1]s`", host)
	}
	remedy := "give config { " + sheaf.RegistrySecret + " = … } a secret that may read it"
	if k.node.file.CredentialsStore != "" && k.node.helper(host) == "" { // the node has a helper that was not used
		remedy += fmt.Sprintf(", or list %s under credHelpers in the node's docker config", host)
	}
	return remedy
}

// runHelper gets credentials by Docker's protocol for helpers. They are not cached: tokens expire, and helpers have caches.
func runHelper(ctx context.Context, name, host string) (Login, error) {
	if strings.Contains(name, "/") {
		return Login{}, errors.New("a helper is named without its directory, and found in PATH")
	}
	host = Host(host)
	if host == dockerHub {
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
			return Login{}, nil
		}
		if strings.Contains(message, "{") { // it may be credentials
			message = ""
		}
		message = cmp.Or(strings.TrimSpace(stderr.String()), message)
		if message != "" {
			err = fmt.Errorf("%w: %.*s", err, maxHelperMessage, message)
		}
		return Login{}, err
	}
	var reply helpers.Credentials
	if json.Unmarshal(stdout.Bytes(), &reply) != nil {
		return Login{}, errors.New("its output is not the JSON of credentials")
	}
	if reply.Username == "<token>" {
		reply.Username = "" // a refresh token
	}
	return Login{reply.Username, reply.Secret}, nil
}
