package agent

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// keyringConcurrency is how many agents are called concurrently: it covers a thousand agents in seconds and bounds the open
	// connections.
	keyringConcurrency = 32
	// keyringTimeout bounds one agent's response, so that an agent that hangs delays the others only this long.
	keyringTimeout = 5 * time.Second
)

// listKeys is the operation that changes nothing.
const listKeys = "list"

// keyringChanges maps each operation to its effect on this agent's keyring.
var keyringChanges = map[string]func(*gossip.Pool, *wire.KeyringRequest) error{
	listKeys: func(*gossip.Pool, *wire.KeyringRequest) error { return nil },
	api.KeyInstall: func(p *gossip.Pool, r *wire.KeyringRequest) error {
		key, err := gossip.ParseKey(r.Key)
		if err != nil {
			return err
		}
		return p.InstallKey(key)
	},
	api.KeyUse:    func(p *gossip.Pool, r *wire.KeyringRequest) error { return p.UseKey(r.Id) },
	api.KeyRemove: func(p *gossip.Pool, r *wire.KeyringRequest) error { return p.RemoveKey(r.Id) },
}

// agentsServer is the gRPC service that every agent offers to servers.
type agentsServer struct {
	wire.UnimplementedAgentsServer
	pool *gossip.Pool
}

// Keyring implements wire.AgentsServer.
func (s agentsServer) Keyring(_ context.Context, r *wire.KeyringRequest) (*wire.KeyringResponse, error) {
	change, ok := keyringChanges[r.Operation]
	if !ok {
		return nil, status.Errorf(codes.InvalidArgument, "unknown keyring operation %q", r.Operation)
	}
	if err := change(s.pool, r); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	ids, primary := s.pool.KeyIDs()
	return &wire.KeyringResponse{Ids: ids, Primary: primary}, nil
}

// keyring applies a change to the keyrings of all agents in the gossip pool, or lists them if change is nil, and
// reports the result.
func (a *Agent) keyring(ctx context.Context, change *api.KeyringChange) (api.Keyring, error) {
	request, err := keyringRequest(change)
	if err != nil {
		return api.Keyring{}, err
	}
	if _, primary := a.gossip.KeyIDs(); primary == "" {
		return api.Keyring{}, sheaf.Conflict.New("gossip is not encrypted, so there are no keys").
			WithHint("set gossip { key } in the configuration of every agent and restart them")
	}
	if request.Operation == api.KeyUse {
		// Agents without the key would be cut off from those that start to use it.
		report := a.broadcastKeyring(ctx, &wire.KeyringRequest{Operation: listKeys})
		installed := 0
		for _, k := range report.Keys {
			if k.ID == request.Id {
				installed = k.Installed
			}
		}
		if installed < report.Answered || installed == 0 {
			return report, sheaf.Conflict.Errorf("key %s is installed on %d of %d agents, and the others would be cut off",
				request.Id, installed, report.Members).WithField("key").WithHint("install it first: agent operator keyring install KEY")
		}
	}
	return a.broadcastKeyring(ctx, request), nil
}

func keyringRequest(change *api.KeyringChange) (*wire.KeyringRequest, error) {
	if change == nil {
		return &wire.KeyringRequest{Operation: listKeys}, nil
	}
	r := &wire.KeyringRequest{Operation: change.Operation}
	if _, ok := keyringChanges[change.Operation]; !ok || change.Operation == listKeys {
		return nil, sheaf.Invalid.Errorf("unknown operation %q", change.Operation).WithField("operation").
			WithHint("known: install, use, remove")
	}
	key, err := gossip.ParseKey(change.Key)
	switch {
	case err == nil && change.Operation == api.KeyInstall:
		r.Key = change.Key
	case err == nil:
		r.Id = gossip.KeyID(key)
	case change.Operation != api.KeyInstall && gossip.IsKeyID(change.Key):
		r.Id = change.Key
	default:
		return nil, sheaf.Invalid.New("invalid gossip key").WithCause(err).WithField("key").
			WithHint("`agent gossip keygen` creates one; use and remove also accept a key's ID")
	}
	return r, nil
}

// broadcastKeyring sends the same request to every agent and tallies the responses.
func (a *Agent) broadcastKeyring(ctx context.Context, request *wire.KeyringRequest) api.Keyring {
	members := slices.DeleteFunc(slices.Clone(a.gossip.Members()), func(m gossip.Member) bool {
		_, isMember := a.memberKey(m.Name)
		return !isMember
	})
	report := api.Keyring{Members: len(members), Keys: []api.GossipKey{}}
	keys := map[string]*api.GossipKey{}
	key := func(id string) *api.GossipKey {
		if keys[id] == nil {
			keys[id] = &api.GossipKey{ID: id}
		}
		return keys[id]
	}
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(keyringConcurrency)
	for _, m := range members {
		g.Go(func() error {
			resp, err := a.callKeyring(ctx, m, request)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				report.Failed = append(report.Failed, api.KeyringFailure{Member: m.Name, Error: status.Convert(err).Message()})
				return nil
			}
			report.Answered++
			for _, id := range resp.Ids {
				key(id).Installed++
			}
			if resp.Primary != "" {
				key(resp.Primary).Primary++
			}
			return nil
		})
	}
	_ = g.Wait() // they return no errors
	for _, k := range keys {
		report.Keys = append(report.Keys, *k)
	}
	slices.SortFunc(report.Keys, func(a, b api.GossipKey) int {
		return cmp.Or(cmp.Compare(b.Primary, a.Primary), strings.Compare(a.ID, b.ID))
	})
	slices.SortFunc(report.Failed, func(a, b api.KeyringFailure) int { return strings.Compare(a.Member, b.Member) })
	return report
}

// memberKey returns the digest of an agent's key, or "" in a cluster with a CA of its own, where all agents count as members. A removed
// agent still gossips, and its certificate is still valid.
func (a *Agent) memberKey(name string) (key string, isMember bool) {
	if a.conf.Cluster == nil || a.server == nil {
		return "", true
	}
	m := a.server.Snapshot().Member(sheaf.MemberClient, name)
	if m == nil {
		return "", false
	}
	return m.Key, true
}

func (a *Agent) callKeyring(ctx context.Context, m gossip.Member, request *wire.KeyringRequest) (*wire.KeyringResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, keyringTimeout)
	defer cancel()
	if m.Name == a.conf.Name {
		return agentsServer{pool: a.gossip}.Keyring(ctx, request)
	}
	dialer := a.dialer
	dialer.PeerKey, _ = a.memberKey(m.Name) // another machine may have taken the name of a removed one
	conn, err := dialer.Node(m.Address, m.Name)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return wire.NewAgentsClient(conn).Keyring(ctx, request)
}
