package server_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// region is a lone server in a federation. The authoritative region is eu, unless a test says otherwise.
type region struct {
	*host
	t            *testing.T
	name         string
	dir          string
	authority    string
	aclsDisabled bool // without ACLs
	limit        *int // see server.Config.MaxLevel
	opts         []func(*server.Config)
	federation   *federation.Federation
	leave        func()
}

// startRegion starts the server of a region that knows others.
func startRegion(t *testing.T, name string, others ...*region) *region {
	t.Helper()
	r := &region{t: t, name: name, dir: tempDir(t), authority: "eu"}
	r.start(others...)
	return r
}

// startIdleRegion starts a region that the others know, and that never registers with them: its server has stopped.
func startIdleRegion(t *testing.T, name string, others ...*region) {
	t.Helper()
	r := startRegion(t, name)
	r.shutdown()
	r.federate(r.Server, others...)
}

func (r *region) start(others ...*region) {
	r.t.Helper()
	r.host = startPrepared(r.t, nil, r.dir, "", func(s *server.Server) { r.federate(s, others...) }, func(c *server.Config) {
		c.Region, c.ACL, c.MaxLevel = "global", !r.aclsDisabled, r.limit
		for _, change := range r.opts {
			change(c)
		}
	})
	if r.limit == nil {
		await(r.t, "the log has the newest level", func() bool { return r.Snapshot().Level() == level.Newest })
	}
}

// federate makes a server part of the federation.
func (r *region) federate(s *server.Server, others ...*region) {
	sockets, err := federation.Listen("127.0.0.1", 0)
	if err != nil {
		r.t.Fatal(err)
	}
	c := federation.Config{Name: r.name, Region: "global", Cluster: s.Cluster, Server: "s1", Authoritative: r.authority, Sockets: sockets,
		Logger: slog.New(slog.DiscardHandler)}
	for _, o := range others {
		c.Join = append(c.Join, o.federation.Address())
	}
	if r.federation, err = federation.New(c); err != nil {
		r.t.Fatal(err)
	}
	s.Federate(r.federation)
	r.federation.Lead(true)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.federation.Run(ctx) }()
	left := false
	r.leave = func() {
		if !left {
			left = true
			cancel()
			if err := <-done; err != nil {
				r.t.Error(err)
			}
		}
	}
	r.t.Cleanup(func() { r.leave() })
}

// shutdown stops the server, and then its part in the federation, as an agent does.
func (r *region) shutdown() {
	r.t.Helper()
	if err := r.stop(); err != nil {
		r.t.Error(err)
	}
	r.leave()
}

// rules lists the policies, namespaces and tokens of a region.
func (r *region) rules() string {
	snap := r.Snapshot()
	var list []string
	for p := range snap.Policies() {
		list = append(list, p.Name+"="+p.Rules)
	}
	for n := range snap.Namespaces() {
		if n.Name != sheaf.DefaultNamespace {
			list = append(list, n.Name)
		}
	}
	var tokens []string
	for t := range snap.Tokens() {
		tokens = append(tokens, t.Name)
	}
	slices.Sort(tokens)
	return strings.Join(append(list, tokens...), " ")
}

func (r *region) awaitRules(want string) {
	r.t.Helper()
	await(r.t, fmt.Sprintf("%s has %q", r.name, want), func() bool { return r.rules() == want })
}

func (r *region) isFollower() bool { return r.Snapshot().Authority() != "" }

func (r *region) policy(name, rules string) {
	r.t.Helper()
	if _, err := r.PutPolicy(r.t.Context(), sheaf.Policy{Name: name, Rules: rules}); err != nil {
		r.t.Fatal(err)
	}
}

func (r *region) namespace(name, description string) {
	r.t.Helper()
	if _, err := r.PutNamespace(r.t.Context(), sheaf.Namespace{Name: name, Description: description}); err != nil {
		r.t.Fatal(err)
	}
}

// token creates a management token and returns its accessor.
func (r *region) token(name string, global bool) string {
	r.t.Helper()
	token, _, _, err := r.CreateToken(r.t.Context(), sheaf.Token{Name: name, Type: sheaf.TokenManagement, Global: global}, 0)
	if err != nil {
		r.t.Fatal(err)
	}
	return token.Accessor
}

const (
	readRules  = `node { policy = "read" }`
	writeRules = `node { policy = "write" }`
)

// TestRunningClustersJoin: two clusters with their own first tokens and rules share them without losing any.
func TestRunningClustersJoin(t *testing.T) {
	eu := startRegion(t, "eu")
	if _, _, err := eu.BootstrapACL(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	eu.policy("same", readRules)
	eu.policy("there", readRules)
	eu.namespace("team", "the team")
	us := &region{t: t, name: "us", dir: tempDir(t), authority: "eu"}
	us.host = startHost(t, us.dir, "", func(c *server.Config) { c.Region, c.ACL = "global", true })
	if _, _, err := us.BootstrapACL(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	us.policy("here", readRules)
	us.policy("same", readRules)
	us.namespace("team", "")
	us.token("local", false)
	us.stop()
	us.start(eu)
	us.awaitRules("here=" + readRules + " same=" + readRules + " there=" + readRules + " team local the first token")
	if !us.isFollower() || us.Snapshot().Policy("here").From != "" {
		t.Errorf("us: got follower %v and policy %+v, want a follower that keeps its own policy",
			us.isFollower(), us.Snapshot().Policy("here"))
	}

	// A global token is everywhere when it is there, and a local one nowhere else.
	global, _, behind, err := eu.CreateToken(t.Context(), sheaf.Token{Name: "global", Type: sheaf.TokenManagement, Global: true}, 0)
	if err != nil || len(behind) == 0 && us.Snapshot().Token(global.Accessor) == nil {
		t.Errorf("got %v, want the token in us or us listed as behind", err)
	}
	eu.token("of eu", false)
	eu.policy("same", writeRules)
	await(t, "us has the new rules", func() bool { return us.Snapshot().Policy("same").Rules == writeRules })
	if strings.Contains(us.rules(), "of eu") {
		t.Errorf("us: got %s, want no local token of eu", us.rules())
	}
	if _, err := us.PutPolicy(t.Context(), sheaf.Policy{Name: "x", Rules: readRules}); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("us writes a policy: got %v, want Conflict", err)
	}
	us.token("local too", false)
	if _, err := eu.DeleteToken(t.Context(), global.Accessor); err != nil {
		t.Fatal(err)
	}
	await(t, "us has no such token", func() bool { return us.Snapshot().Token(global.Accessor) == nil })

	// A region that was away, with another leader's term, catches up and copies only what has changed.
	previous := us.Snapshot().Policy("same").Modified
	us.shutdown()
	if _, err := eu.DeletePolicy(t.Context(), "there"); err != nil {
		t.Fatal(err)
	}
	if _, _, behind, err := eu.CreateToken(t.Context(), sheaf.Token{Name: "missed", Type: sheaf.TokenManagement, Global: true},
		0); err != nil || !slices.Equal(behind, []string{"us"}) {
		t.Errorf("got regions %v behind, %v; want us", behind, err)
	}
	us.start(eu)
	await(t, "us has caught up", func() bool { return strings.Contains(us.rules(), "missed") && !strings.Contains(us.rules(), "there") })
	if got := us.Snapshot().Policy("same").Modified; got != previous {
		t.Errorf("unchanged policy: got index %d, want %d", got, previous)
	}

	// Without a federation, the region keeps what it has, and writes its own rules.
	us.shutdown()
	before := us.rules()
	us.host = startHost(t, us.dir, "", func(c *server.Config) { c.Region, c.ACL = "global", true })
	await(t, "us is on its own", func() bool { return !us.isFollower() })
	if us.rules() != before {
		t.Errorf("us: got %s, want %s", us.rules(), before)
	}
	us.policy("same", readRules)
}

// TestRegionsWithoutACLs: a region that checks tokens does not accept permissions from one where anybody may write them. The
// other way round, it does no harm.
func TestRegionsWithoutACLs(t *testing.T) {
	eu := &region{t: t, name: "eu", dir: tempDir(t), authority: "eu", aclsDisabled: true}
	eu.start()
	eu.policy("p", readRules)
	us := startRegion(t, "us", eu)
	await(t, "us rejects the rules", func() bool { return strings.Contains(fmt.Sprint(us.ReplicationProblem().Err), "has ACLs disabled") })
	if us.isFollower() || us.rules() != "" {
		t.Errorf("us: got follower %v and rules %s, want neither", us.isFollower(), us.rules())
	}
	ap := &region{t: t, name: "ap", dir: tempDir(t), authority: "eu", aclsDisabled: true}
	ap.start(eu)
	ap.awaitRules("p=" + readRules)
}

// TestRunOfAbsentRegions: a run that names an unknown region is rejected. One that names a region that has not registered waits
// for it, and says so.
func TestRunOfAbsentRegions(t *testing.T) {
	eu := startRegion(t, "eu")
	startIdleRegion(t, "us", eu)
	await(t, "eu knows us", func() bool { return len(eu.federation.List()) == 2 })
	in := func(name string) sheaf.Job {
		return job(count(2), func(j *sheaf.Job) {
			j.Multiregion = &sheaf.Multiregion{Regions: []sheaf.RegionCount{{Name: name, Count: 2}}, Unreachable: sheaf.UnreachableWait}
		})
	}
	var apiErr *sheaf.Error
	if _, err := eu.Submit(t.Context(), "typo", in("usa")); !errors.As(err, &apiErr) || apiErr.Class != sheaf.Invalid ||
		!strings.Contains(apiErr.Msg, `"usa"`) || apiErr.Hint != "known: eu, us" {
		t.Errorf("run in an unknown region: got %+v, want Invalid with the known regions", err)
	}
	eu.submit(t, "early", in("us"))
	eu.checkExplanation(t, "early", "region us has not taken part in runs of this region yet")
	if e, _ := eu.Explain("early", -1); len(e.Summary) != 1 {
		t.Errorf("got reasons %q, want one", e.Summary)
	}
}

// TestDifferencesBlockReplication: a region keeps its own rules until nothing differs.
func TestDifferencesBlockReplication(t *testing.T) {
	eu := startRegion(t, "eu")
	eu.policy("team", readRules)
	eu.policy("anonymous", readRules)
	eu.namespace("lab", "physics")
	us := &region{t: t, name: "us", dir: tempDir(t), authority: "eu"}
	us.host = startHost(t, us.dir, "", func(c *server.Config) { c.Region = "global" })
	us.policy("team", writeRules)
	us.namespace("lab", "chemistry")
	us.stop()
	us.start(eu)
	names := func() (list []string) {
		for _, d := range us.ReplicationProblem().Differences {
			list = append(list, d.Name)
		}
		return list
	}
	await(t, "us lists the differences", func() bool { return slices.Equal(names(), []string{"anonymous", "team", "lab"}) })
	if us.isFollower() || us.rules() != "team="+writeRules+" lab" {
		t.Errorf("us: got follower %v and rules %s, want only its own rules", us.isFollower(), us.rules())
	}
	us.policy("team", readRules) // its own writes continue
	us.policy("anonymous", readRules)
	if _, err := eu.DeleteNamespace(t.Context(), "lab"); err != nil {
		t.Fatal(err)
	}
	await(t, "us follows", us.isFollower)
	us.awaitRules("anonymous=" + readRules + " team=" + readRules + " lab")
	if p := us.ReplicationProblem(); p.Err != nil || len(p.Differences) > 0 {
		await(t, "the problem is over", func() bool { return us.ReplicationProblem().Err == nil })
	}
}

// TestRestoredAuthority: after an older snapshot is restored in the authoritative region, others have what it has, but
// no token that was deleted.
func TestRestoredAuthority(t *testing.T) {
	eu := startRegion(t, "eu")
	revoked := eu.token("revoked", true)
	eu.policy("old", readRules)
	us := startRegion(t, "us", eu)
	us.awaitRules("old=" + readRules + " revoked")
	var saved bytes.Buffer
	if err := eu.SaveSnapshot(t.Context(), &saved); err != nil {
		t.Fatal(err)
	}
	if _, err := eu.DeleteToken(t.Context(), revoked); err != nil {
		t.Fatal(err)
	}
	eu.policy("new", readRules)
	eu.policy("old", writeRules)
	eu.namespace("busy", "")
	us.awaitRules("new=" + readRules + " old=" + writeRules + " busy")
	if _, err := us.Submit(t.Context(), "r", job(count(1), func(j *sheaf.Job) { j.Namespace = "busy" })); err != nil {
		t.Fatal(err)
	}
	if _, err := eu.RestoreSnapshot(t.Context(), &saved, false); err != nil {
		t.Fatal(err)
	}
	us.awaitRules("old=" + readRules + " busy")
	if n := us.Snapshot().Namespace("busy"); !n.Closed || us.Snapshot().Run("r").Status.Terminal() {
		t.Errorf("namespace of an unfinished run: got %+v, want it closed and the run active", n)
	}
	if _, err := us.Submit(t.Context(), "r2",
		job(count(1), func(j *sheaf.Job) { j.Namespace = "busy" })); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("submitted to a closed namespace: got %v, want Conflict", err)
	}
}

// TestAuthorityMoves: the region that becomes authoritative continues with the rules that it has copied. Others follow it immediately, also
// if it has changed them meanwhile. The former one compares them with its own first.
func TestAuthorityMoves(t *testing.T) {
	eu := startRegion(t, "eu")
	eu.policy("p", readRules)
	eu.policy("old", readRules)
	global := eu.token("global", true)
	us, ap := startRegion(t, "us", eu), startRegion(t, "ap", eu)
	for _, r := range []*region{us, ap} {
		r.awaitRules("old=" + readRules + " p=" + readRules + " global")
	}
	for _, r := range []*region{eu, us, ap} {
		r.shutdown()
		r.authority = "us"
	}
	us.start()
	await(t, "us writes its own rules", func() bool { return !us.isFollower() })
	us.policy("p", writeRules)
	if _, err := us.DeletePolicy(t.Context(), "old"); err != nil {
		t.Fatal(err)
	}
	if _, err := us.DeleteToken(t.Context(), global); err != nil {
		t.Fatal(err)
	}
	ap.start(us)
	ap.awaitRules("p=" + writeRules)
	eu.start(us)
	await(t, "eu lists what differs", func() bool { return len(eu.ReplicationProblem().Differences) == 1 })
	eu.policy("p", writeRules)
	eu.awaitRules("old=" + readRules + " p=" + writeRules)
	us.policy("new", readRules)
	eu.awaitRules("new=" + readRules + " old=" + readRules + " p=" + writeRules)
}

// TestRebuiltAuthority: if the authoritative region is lost, and a new cluster restores its backup, the others go back to
// the rules of the backup.
func TestRebuiltAuthority(t *testing.T) {
	eu := startRegion(t, "eu")
	eu.policy("p", readRules)
	us := startRegion(t, "us", eu)
	us.awaitRules("p=" + readRules)
	var saved bytes.Buffer
	if err := eu.SaveSnapshot(t.Context(), &saved); err != nil {
		t.Fatal(err)
	}
	eu.policy("p", writeRules)
	eu.policy("q", writeRules)
	us.awaitRules("p=" + writeRules + " q=" + writeRules)
	eu.shutdown()
	replacement := startRegion(t, "eu")
	if _, err := replacement.RestoreSnapshot(t.Context(), &saved, true); err != nil {
		t.Fatal(err)
	}
	await(t, "us has lost the former eu", func() bool { return us.federation.Forget("eu") == nil })
	us.shutdown()
	us.start(replacement)
	us.awaitRules("p=" + readRules)
}
