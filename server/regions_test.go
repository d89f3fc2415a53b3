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

	"github.com/sheaf-run/agent/internal/federation"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// region is a lone server in a federation. The authoritative region is eu, unless a test says otherwise.
type region struct {
	*host
	t          *testing.T
	name       string
	dir        string
	authority  string
	open       bool // without ACLs
	limit      *int // see server.Config.MaxLevel
	with       []func(*server.Config)
	federation *federation.Federation
	leave      func()
}

// join starts the server of a region that knows others.
func join(t *testing.T, name string, others ...*region) *region {
	t.Helper()
	r := &region{t: t, name: name, dir: tempDir(t), authority: "eu"}
	r.start(others...)
	return r
}

func (r *region) start(others ...*region) {
	r.t.Helper()
	r.host = startPrepared(r.t, nil, r.dir, "", func(s *server.Server) { r.enter(s, others...) }, func(c *server.Config) {
		c.Region, c.ACL, c.MaxLevel = "global", !r.open, r.limit
		for _, change := range r.with {
			change(c)
		}
	})
	if r.limit == nil {
		await(r.t, "the log has the newest level", func() bool { return r.Snapshot().Level() == level.Newest })
	}
}

// enter makes a server part of the federation.
func (r *region) enter(s *server.Server, others ...*region) {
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

// end stops the server, and then its part in the federation, as an agent does.
func (r *region) end() {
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

func (r *region) follows() bool { return r.Snapshot().Authority() != "" }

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
	made, _, _, err := r.CreateToken(r.t.Context(), sheaf.Token{Name: name, Type: sheaf.TokenManagement, Global: global}, 0)
	if err != nil {
		r.t.Fatal(err)
	}
	return made.Accessor
}

const (
	reads  = `node { policy = "read" }`
	writes = `node { policy = "write" }`
)

// TestRunningClustersJoin: two clusters with their own first tokens and rules share them without losing any.
func TestRunningClustersJoin(t *testing.T) {
	eu := join(t, "eu")
	if _, _, err := eu.BootstrapACL(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	eu.policy("same", reads)
	eu.policy("there", reads)
	eu.namespace("team", "the team")
	us := &region{t: t, name: "us", dir: tempDir(t), authority: "eu"}
	us.host = startHost(t, us.dir, "", func(c *server.Config) { c.Region, c.ACL = "global", true })
	if _, _, err := us.BootstrapACL(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	us.policy("here", reads)
	us.policy("same", reads)
	us.namespace("team", "")
	us.token("local", false)
	us.stop()
	us.start(eu)
	us.awaitRules("here=" + reads + " same=" + reads + " there=" + reads + " team local the first token")
	if !us.follows() || us.Snapshot().Policy("here").From != "" {
		t.Errorf("us follows: %v, and has %+v", us.follows(), us.Snapshot().Policy("here"))
	}

	// A global token is everywhere when it is there, and a local one nowhere else.
	global, _, behind, err := eu.CreateToken(t.Context(), sheaf.Token{Name: "global", Type: sheaf.TokenManagement, Global: true}, 0)
	if err != nil || len(behind) == 0 && us.Snapshot().Token(global.Accessor) == nil {
		t.Errorf("%v; the token is not in us yet", err)
	}
	eu.token("of eu", false)
	eu.policy("same", writes)
	await(t, "us has the new rules", func() bool { return us.Snapshot().Policy("same").Rules == writes })
	if strings.Contains(us.rules(), "of eu") {
		t.Errorf("us has a local token of eu: %s", us.rules())
	}
	if _, err := us.PutPolicy(t.Context(), sheaf.Policy{Name: "x", Rules: reads}); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("us writes a policy: %v", err)
	}
	us.token("local too", false)
	if _, err := eu.DeleteToken(t.Context(), global.Accessor); err != nil {
		t.Fatal(err)
	}
	await(t, "us has no such token", func() bool { return us.Snapshot().Token(global.Accessor) == nil })

	// A region that was away, with another leader's term, catches up and copies only what has changed.
	was := us.Snapshot().Policy("same").Modified
	us.end()
	if _, err := eu.DeletePolicy(t.Context(), "there"); err != nil {
		t.Fatal(err)
	}
	if _, _, behind, err := eu.CreateToken(t.Context(), sheaf.Token{Name: "missed", Type: sheaf.TokenManagement, Global: true},
		0); err != nil || !slices.Equal(behind, []string{"us"}) {
		t.Errorf("behind are %v, %v", behind, err)
	}
	us.start(eu)
	await(t, "us has caught up", func() bool { return strings.Contains(us.rules(), "missed") && !strings.Contains(us.rules(), "there") })
	if is := us.Snapshot().Policy("same").Modified; is != was {
		t.Errorf("an unchanged policy was copied again, at %d after %d", is, was)
	}

	// Without a federation, the region keeps what it has, and writes its own rules.
	us.end()
	had := us.rules()
	us.host = startHost(t, us.dir, "", func(c *server.Config) { c.Region, c.ACL = "global", true })
	await(t, "us is on its own", func() bool { return !us.follows() })
	if us.rules() != had {
		t.Errorf("us has %s, and had %s", us.rules(), had)
	}
	us.policy("same", reads)
}

// TestRegionsWithoutACLs: a region that checks tokens does not take rights from one where anybody may write them. The
// other way round, it does no harm.
func TestRegionsWithoutACLs(t *testing.T) {
	eu := &region{t: t, name: "eu", dir: tempDir(t), authority: "eu", open: true}
	eu.start()
	eu.policy("p", reads)
	us := join(t, "us", eu)
	await(t, "us refuses", func() bool { return strings.Contains(fmt.Sprint(us.RulesProblem().Err), "has ACLs disabled") })
	if us.follows() || us.rules() != "" {
		t.Errorf("us follows: %v, and has %s", us.follows(), us.rules())
	}
	ap := &region{t: t, name: "ap", dir: tempDir(t), authority: "eu", open: true}
	ap.start(eu)
	ap.awaitRules("p=" + reads)
}

// TestRegionOfAnEarlierLevel: a region that still has servers of the first release writes its own rules, and follows
// once it is upgraded.
func TestRegionOfAnEarlierLevel(t *testing.T) {
	eu := join(t, "eu")
	eu.policy("p", reads)
	first := level.First
	us := &region{t: t, name: "us", dir: tempDir(t), authority: "eu", limit: &first}
	us.start(eu)
	await(t, "us waits", func() bool { return strings.Contains(fmt.Sprint(us.RulesProblem().Err), "it is at level 0") })
	us.policy("own", reads)
	us.end()
	us.limit = nil
	us.start(eu)
	us.awaitRules("own=" + reads + " p=" + reads)
}

// TestRunOfAbsentRegions: a run that names an unknown region is refused. One that names a region of an earlier level waits
// for it, and says so.
func TestRunOfAbsentRegions(t *testing.T) {
	eu := join(t, "eu")
	first := level.First
	us := &region{t: t, name: "us", dir: tempDir(t), authority: "eu", limit: &first}
	us.start(eu)
	await(t, "eu knows us", func() bool { return len(eu.federation.List()) == 2 })
	in := func(name string) sheaf.Job {
		return job(count(2), func(j *sheaf.Job) {
			j.Multiregion = &sheaf.Multiregion{Regions: []sheaf.RegionCount{{Name: name, Count: 2}}, Unreachable: sheaf.UnreachableWait}
		})
	}
	var wrong *sheaf.Error
	if _, err := eu.Submit(t.Context(), "typo", in("usa")); !errors.As(err, &wrong) || wrong.Class != sheaf.Invalid ||
		!strings.Contains(wrong.Msg, `"usa"`) || wrong.Hint != "known: eu, us" {
		t.Errorf("a run in an unknown region: %+v", err)
	}
	eu.submit(t, "early", in("us"))
	eu.explains(t, "early", "region us has not taken part in runs of this region yet")
	if e, _ := eu.Explain("early", -1); len(e.Summary) != 1 {
		t.Errorf("it gives more reasons: %q", e.Summary)
	}
}

// TestDifferencesRefuseToJoin: a region keeps its own rules until nothing differs.
func TestDifferencesRefuseToJoin(t *testing.T) {
	eu := join(t, "eu")
	eu.policy("team", reads)
	eu.policy("anonymous", reads)
	eu.namespace("lab", "physics")
	us := &region{t: t, name: "us", dir: tempDir(t), authority: "eu"}
	us.host = startHost(t, us.dir, "", func(c *server.Config) { c.Region = "global" })
	us.policy("team", writes)
	us.namespace("lab", "chemistry")
	us.stop()
	us.start(eu)
	names := func() (list []string) {
		for _, d := range us.RulesProblem().Differences {
			list = append(list, d.Name)
		}
		return list
	}
	await(t, "us lists the differences", func() bool { return slices.Equal(names(), []string{"anonymous", "team", "lab"}) })
	if us.follows() || us.rules() != "team="+writes+" lab" {
		t.Errorf("us follows: %v, and has %s", us.follows(), us.rules())
	}
	us.policy("team", reads) // its own writes go on
	us.policy("anonymous", reads)
	if _, err := eu.DeleteNamespace(t.Context(), "lab"); err != nil {
		t.Fatal(err)
	}
	await(t, "us follows", us.follows)
	us.awaitRules("anonymous=" + reads + " team=" + reads + " lab")
	if p := us.RulesProblem(); p.Err != nil || len(p.Differences) > 0 {
		await(t, "the problem is over", func() bool { return us.RulesProblem().Err == nil })
	}
}

// TestRestoredAuthority: after an older snapshot is restored in the authoritative region, others have what it has, but
// no token that was deleted.
func TestRestoredAuthority(t *testing.T) {
	eu := join(t, "eu")
	revoked := eu.token("revoked", true)
	eu.policy("old", reads)
	us := join(t, "us", eu)
	us.awaitRules("old=" + reads + " revoked")
	var saved bytes.Buffer
	if err := eu.SaveSnapshot(t.Context(), &saved); err != nil {
		t.Fatal(err)
	}
	if _, err := eu.DeleteToken(t.Context(), revoked); err != nil {
		t.Fatal(err)
	}
	eu.policy("new", reads)
	eu.policy("old", writes)
	eu.namespace("busy", "")
	us.awaitRules("new=" + reads + " old=" + writes + " busy")
	if _, err := us.Submit(t.Context(), "r", job(count(1), func(j *sheaf.Job) { j.Namespace = "busy" })); err != nil {
		t.Fatal(err)
	}
	if _, err := eu.RestoreSnapshot(t.Context(), &saved, false); err != nil {
		t.Fatal(err)
	}
	us.awaitRules("old=" + reads + " busy")
	if n := us.Snapshot().Namespace("busy"); !n.Closed || us.Snapshot().Run("r").Status.Terminal() {
		t.Errorf("the namespace of an unfinished run is %+v", n)
	}
	if _, err := us.Submit(t.Context(), "r2",
		job(count(1), func(j *sheaf.Job) { j.Namespace = "busy" })); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("submitted to a closed namespace: %v", err)
	}
}

// TestAuthorityMoves: the region that becomes authoritative continues with the rules that it has copied. Others follow it
// at once, also if it has changed them meanwhile. The former one compares them with its own first.
func TestAuthorityMoves(t *testing.T) {
	eu := join(t, "eu")
	eu.policy("p", reads)
	eu.policy("old", reads)
	global := eu.token("global", true)
	us, ap := join(t, "us", eu), join(t, "ap", eu)
	for _, r := range []*region{us, ap} {
		r.awaitRules("old=" + reads + " p=" + reads + " global")
	}
	for _, r := range []*region{eu, us, ap} {
		r.end()
		r.authority = "us"
	}
	us.start()
	await(t, "us writes its own rules", func() bool { return !us.follows() })
	us.policy("p", writes)
	if _, err := us.DeletePolicy(t.Context(), "old"); err != nil {
		t.Fatal(err)
	}
	if _, err := us.DeleteToken(t.Context(), global); err != nil {
		t.Fatal(err)
	}
	ap.start(us)
	ap.awaitRules("p=" + writes)
	eu.start(us)
	await(t, "eu lists what differs", func() bool { return len(eu.RulesProblem().Differences) == 1 })
	eu.policy("p", writes)
	eu.awaitRules("old=" + reads + " p=" + writes)
	us.policy("new", reads)
	eu.awaitRules("new=" + reads + " old=" + reads + " p=" + writes)
}

// TestRebuiltAuthority: if the authoritative region is lost, and a new cluster takes over its backup, the others go back to
// the rules of the backup.
func TestRebuiltAuthority(t *testing.T) {
	eu := join(t, "eu")
	eu.policy("p", reads)
	us := join(t, "us", eu)
	us.awaitRules("p=" + reads)
	var saved bytes.Buffer
	if err := eu.SaveSnapshot(t.Context(), &saved); err != nil {
		t.Fatal(err)
	}
	eu.policy("p", writes)
	eu.policy("q", writes)
	us.awaitRules("p=" + writes + " q=" + writes)
	eu.end()
	anew := join(t, "eu")
	if _, err := anew.RestoreSnapshot(t.Context(), &saved, true); err != nil {
		t.Fatal(err)
	}
	await(t, "us has lost the former eu", func() bool { return us.federation.Forget("eu") == nil })
	us.end()
	us.start(anew)
	us.awaitRules("p=" + reads)
}
