package kube

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/sheaf"
)

// tokenTTL is the lifetime of a shape's join token. It is replaced after half of that, so a pod may be pending for a day.
const tokenTTL = 48 * time.Hour

// shapeID identifies the pods that can serve a demand.
func shapeID(pool sheaf.PoolStatus, d sheaf.ShapeDemand) string {
	sum := sha256.Sum256([]byte(d.Shape.Key() + d.Digest + pool.Revision))
	return fmt.Sprintf("%x", sum[:8])
}

// shapeSetup is what the pods of a demand need before they can be created. For a demand without a digest, it only reports that. It runs in
// the background, because a pull may take minutes.
type shapeSetup struct {
	sheaf.ShapeDemand
	id      string
	renewal time.Time
	cancel  func()
	done    chan struct{} // closed once the other fields are set

	err                    error
	image                  Image
	entrypoint, cmd        []string
	joinSecret, pullSecret string // names, or ""
	tokenID                string
}

func (t *template) startSetup(ctx context.Context, d sheaf.ShapeDemand) *shapeSetup {
	ctx, cancel := context.WithCancel(ctx)
	s := &shapeSetup{ShapeDemand: d, id: shapeID(t.pool, d), cancel: cancel, done: make(chan struct{})}
	s.renewal = time.Now().Round(0).Add(tokenTTL / 2) // Round selects wall time, which includes a suspend
	go func() {
		defer close(s.done)
		defer cancel()
		s.err = s.run(ctx, t)
	}()
	return s
}

func (s *shapeSetup) isDone() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

func (s *shapeSetup) run(ctx context.Context, t *template) error {
	login, err := s.storeLogin(ctx, t)
	if err != nil {
		return fmt.Errorf("registry_secret %q: %w", s.Shape.PullSecret, err)
	}
	if s.Digest == "" {
		return s.pinRuns(ctx, t)
	}
	name := pinnedName(s.Shape.Image, s.Digest)
	if s.Shape.IsWasm() { // the cluster can pull that one
		name = t.relayImage
	}
	if s.image, err = t.findImage(ctx, name, s.pullSecret); err != nil {
		return err
	}
	if s.Shape.NeedsEntrypoint {
		var config v1.Config
		err := t.retry(ctx, func() (err error) {
			config, err = readImageConfig(ctx, s.image.Pinned, t.endpoints.arch, login)
			return err
		})
		if err != nil {
			return obstacleError{fmt.Errorf("image %s: only its registry knows its entrypoint: %w\n"+
				"set entrypoint in the task's config, or log in to that registry", s.Shape.Image, err)}
		}
		s.entrypoint, s.cmd = config.Entrypoint, config.Cmd
	}
	return s.storeToken(ctx, t)
}

// pinRuns reports the digest that the image has now. So no run gets an image that was replaced before it was submitted.
func (s *shapeSetup) pinRuns(ctx context.Context, t *template) error {
	find := t.resolveImage
	if t.Command != nil {
		find = t.findImage
	}
	image, err := find(ctx, s.Shape.Image, s.pullSecret)
	if err != nil {
		return err
	}
	return t.reportShape(ctx, s.ShapeDemand, sheaf.ShapeReport{Digest: image.Digest})
}

// reportShape sends a report for the runs of a demand.
func (s *Supplier) reportShape(ctx context.Context, d sheaf.ShapeDemand, report sheaf.ShapeReport) error {
	const runsPerRequest = 500 // within the limit of its body
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for runs := range slices.Chunk(d.Runs, runsPerRequest) {
		report.Shape, report.Runs = d.Shape.Key(), runs
		if err := s.Client.ReportShape(ctx, s.Pool, report); err != nil {
			return err
		}
	}
	return nil
}

// storeLogin turns the shape's registry_secret into a pull secret, and returns its content.
func (s *shapeSetup) storeLogin(ctx context.Context, t *template) (string, error) {
	if s.Shape.PullSecret == "" {
		return "", nil
	}
	bounded, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	secret, err := t.Client.PullSecret(bounded, t.Pool, s.Shape.Key())
	if err != nil {
		return "", err
	}
	login, err := dockerConfig(s.Shape.Image, secret.Value)
	if err != nil {
		return "", err
	}
	s.pullSecret = t.name + "-pull-" + s.id
	x := t.newSecret(s.pullSecret, t.owner, object{".dockerconfigjson": login})
	x["type"] = "kubernetes.io/dockerconfigjson"
	return login, t.putSecret(ctx, x)
}

// storeToken creates a token that admits only pods of this shape.
func (s *shapeSetup) storeToken(ctx context.Context, t *template) error {
	if err := t.findServers(ctx, t.pool); err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	token, err := t.Client.CreateJoinToken(bounded, api.JoinTokenRequest{Pool: t.Pool, Namespaces: []string{s.Shape.Namespace},
		Shape: s.Shape.Key(), TTL: sheaf.Duration(tokenTTL), Servers: []string{t.endpoints.rpc}})
	if err != nil {
		return fmt.Errorf("create a join token: %w", err)
	}
	s.tokenID, s.joinSecret = token.ID, t.name+"-join-"+s.id
	data := object{"token": token.Token, "config": launch.NodeFor(t.pool, nil).Config, "roots": trustedRoots()}
	if err := t.putSecret(ctx, t.newSecret(s.joinSecret, t.owner, data)); err != nil {
		return fmt.Errorf("create a Secret: %w", err)
	}
	return nil
}

// discard removes the Secrets and the token, once no pod needs them. What it misses expires, or goes with its owner.
func (s *shapeSetup) discard(ctx context.Context, t *template) {
	s.cancel()
	<-s.done
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, name := range []string{s.joinSecret, s.pullSecret} {
		if name != "" {
			_ = t.remove(ctx, "secrets", name)
		}
	}
	if s.tokenID != "" {
		_ = t.Client.RevokeJoinToken(ctx, s.tokenID)
	}
}
