package fsm

import (
	"fmt"
	"unicode"
	"unicode/utf8"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of the access rules. They are all in memory and in every snapshot.
const (
	maxPolicies         = 1000
	maxNamespaces       = 1000
	maxTokens           = 10_000
	maxPoliciesPerToken = 64   // policies; a token's policies are joined whenever one of them changes
	maxDescription      = 256  // bytes, in one line
	maxReapedTokens     = 1000 // per entry, so that none takes long
)

// writeACL changes policies and tokens. It makes all changes or none: the transaction of a rejected command is dropped.
func (s *step) writeACL(c *WriteACL) error {
	if c.Bootstrap {
		if err := s.checkACLBootstrap(c); err != nil {
			return err
		}
		s.SetACLBootstrap()
	}
	for _, p := range c.PutPolicies {
		if err := s.putPolicy(p); err != nil {
			return err
		}
	}
	for _, name := range c.DeletePolicies {
		p := s.Policy(name)
		if p == nil {
			return sheaf.NotFound.Errorf("there is no policy %q", name)
		}
		if err := s.checkLocalWrite("policy", name, p.From, true); err != nil {
			return err
		}
		s.DeletePolicy(p)
	}
	for _, t := range c.PutTokens {
		if err := s.putToken(t); err != nil {
			return err
		}
	}
	for _, accessor := range c.DeleteTokens {
		t := s.Token(accessor)
		if t == nil || t.Revoked {
			return sheaf.NotFound.Errorf("no token has the accessor %q", accessor)
		}
		s.revoke(t)
	}
	if c.ReapExpired {
		s.reapExpired()
	}
	return nil
}

func (s *step) checkACLBootstrap(c *WriteACL) error {
	if len(c.PutTokens) != 1 || !c.PutTokens[0].Management || c.PutTokens[0].ExpiresMs != 0 {
		return sheaf.Invalid.New("the first token must be a single management token that does not expire")
	}
	if index := s.ACLBootstrap(); index != 0 && index != c.ResetIndex {
		return sheaf.Conflict.Errorf("ACLs are bootstrapped already (reset index %d)", index).
			WithHintf(
				"if the first token is lost, write %d into the file server/acl-bootstrap-reset "+
					"in the leader's data directory, and bootstrap again",
				index)
	}
	return nil
}

func (s *step) putPolicy(c *ACLPolicy) error {
	if err := sheaf.CheckName("policy", c.Name); err != nil {
		return err
	}
	if err := checkDescription(c.Description); err != nil {
		return err
	}
	if err := s.checkLocalWrite("policy", c.Name, "", false); err != nil {
		return err
	}
	if s.Policy(c.Name) == nil && s.Policies() >= maxPolicies {
		return sheaf.TooLarge.New("there are too many policies").WithField("policy").WithLimit(fmt.Sprint(maxPolicies)).
			WithHint("delete or combine some")
	}
	s.PutPolicy(&state.Policy{Name: c.Name, Description: c.Description, Rules: c.Rules})
	return nil
}

func (s *step) putToken(c *ACLToken) error {
	if err := sheaf.CheckName("accessor", c.Accessor); err != nil {
		return err
	}
	if err := checkDescription(c.Name); err != nil {
		return err
	}
	if c.Global {
		if err := s.requireRegionsLevel("global tokens"); err != nil {
			return err
		}
		if s.Authority() != "" {
			return sheaf.Conflict.New("global tokens are created in the authoritative region of the federation")
		}
	}
	t := &state.Token{Accessor: c.Accessor, Name: c.Name, Management: c.Management, Policies: c.Policies, CreatedMs: s.TimeMs(),
		ExpiresMs: c.ExpiresMs, Global: c.Global}
	if n := copy(t.Secret[:], c.SecretSha256); n != len(t.Secret) || len(c.SecretSha256) != n {
		return sheaf.Invalid.Errorf("the digest of a token's secret has %d bytes", len(c.SecretSha256))
	}
	switch {
	case s.Token(t.Accessor) != nil || s.TokenBySecret(t.Secret) != nil:
		return sheaf.Conflict.New("this token exists")
	case t.Expired(s.TimeMs()):
		return sheaf.Invalid.New("the token's expiry time is in the past").WithField("expires").WithHint("give a time in the future")
	case t.Management && len(t.Policies) > 0:
		return sheaf.Invalid.New("a management token has no policies: it may do everything").WithField("policies")
	case !t.Management && len(t.Policies) == 0:
		return sheaf.Invalid.New("a token without policies may do nothing").WithField("policies").
			WithHint("name its policies, or make it of type management")
	case len(t.Policies) > maxPoliciesPerToken:
		return sheaf.TooLarge.Errorf("the token has %d policies", len(t.Policies)).WithField("policies").
			WithLimit(fmt.Sprint(maxPoliciesPerToken))
	case s.countLocalTokens() >= maxTokens:
		return sheaf.TooLarge.New("there are too many tokens").WithField("token").WithLimit(fmt.Sprint(maxTokens)).
			WithHint("delete some, or let new ones expire")
	}
	for _, name := range t.Policies {
		if s.Policy(name) == nil {
			return sheaf.Invalid.Errorf("there is no policy %q", name).WithField("policies").
				WithHint("`agent acl policy list` lists the existing ones")
		}
	}
	s.PutToken(t)
	return nil
}

// countLocalTokens returns the number of tokens that were created here.
func (s *step) countLocalTokens() (n int) {
	for _, t := range s.Tokens() {
		if t.From == "" {
			n++
		}
	}
	return n
}

func (s *step) reapExpired() {
	reaped := 0
	for _, t := range s.Tokens() {
		if t.Expired(s.TimeMs()) && reaped < maxReapedTokens {
			s.DeleteToken(t)
			reaped++
		}
	}
}

func (s *step) writeNamespace(c *WriteNamespace) error {
	if err := sheaf.CheckName("namespace", c.Name); err != nil {
		return err
	}
	if err := checkDescription(c.Description); err != nil {
		return err
	}
	old := s.Namespace(c.Name)
	from := ""
	if old != nil && !old.Closed {
		from = old.From
	}
	if err := s.checkLocalWrite("namespace", c.Name, from, c.Delete); err != nil {
		return err
	}
	switch {
	case c.Delete && c.Name == sheaf.DefaultNamespace:
		return sheaf.Conflict.New("the default namespace cannot be deleted").WithField("namespace")
	case c.Delete && old == nil:
		return sheaf.NotFound.Errorf("there is no namespace %q", c.Name).WithField("namespace")
	case c.Delete:
		return s.deleteNamespace(old)
	case old == nil && s.Namespaces() >= maxNamespaces:
		return sheaf.TooLarge.New("there are too many namespaces").WithField("namespace").WithLimit(fmt.Sprint(maxNamespaces))
	}
	s.PutNamespace(&state.Namespace{Name: c.Name, Description: c.Description})
	return nil
}

// deleteNamespace also deletes the namespace's secrets and finished runs, so that a later namespace with the same
// name does not contain them.
func (s *step) deleteNamespace(n *state.Namespace) error {
	runs := s.RunsIn(n.Name)
	for _, id := range runs {
		if r := s.Peek(id); !r.Status.Terminal() {
			return sheaf.Conflict.Errorf("run %s in namespace %q is %s", id, n.Name, r.Status).WithField("namespace").
				WithHint("stop its runs first")
		}
	}
	for _, id := range runs {
		if err := s.deleteWithTombstone(s.Run(id)); err != nil { // any run that uses its outputs is deleted too
			return err
		}
	}
	for _, x := range s.SecretsIn(n.Name) {
		s.DeleteSecret(x)
	}
	for _, x := range s.StandingIn(n.Name) {
		s.DeleteStanding(x)
	}
	for _, u := range s.Uploads() {
		if u.Namespace() == n.Name {
			s.DeleteUpload(u)
		}
	}
	s.DeleteNamespace(n)
	return nil
}

// jobNamespace returns a job's namespace. Jobs that did not come from a jobspec may have none.
func jobNamespace(j *sheaf.Job) string {
	if j.Namespace == "" {
		return sheaf.DefaultNamespace
	}
	return j.Namespace
}

// checkDescription checks for a single line of text that terminals and pages can show.
func checkDescription(description string) error {
	if len(description) > maxDescription {
		return sheaf.Invalid.Errorf("the description has %d bytes", len(description)).WithField("description").
			WithLimitf("%d bytes", maxDescription)
	}
	for i, r := range description {
		if r == utf8.RuneError || unicode.IsControl(r) {
			return sheaf.Invalid.Errorf("the description contains %+q at byte %d", r, i).WithField("description")
		}
	}
	return nil
}
