package kube

import (
	"context"
)

// ownerReference makes an object the owner of others. Without one, `kubectl drain` refuses a pod.
func ownerReference(apiVersion, kind any, m metadata) list {
	return list{object{"apiVersion": apiVersion, "kind": kind, "name": m.Name, "uid": m.UID, "controller": true}}
}

// createObject creates an object despite transient errors, and returns its [ownerReference].
func (s *session) createObject(ctx context.Context, x object) (list, error) {
	var created struct{ Metadata metadata }
	isRepeated := false
	err := s.retry(ctx, func() error {
		err := s.create(ctx, x, &created)
		if isRepeated && alreadyExists(err) { // only the reply was lost
			err = s.get(ctx, resourceOf(x), nameOf(x), &created)
		}
		isRepeated = true
		return err
	})
	return ownerReference(x["apiVersion"], x["kind"], created.Metadata), err
}

// putSecret creates a Secret, or replaces the one with its name.
func (s *session) putSecret(ctx context.Context, secret object) error {
	return s.retry(ctx, func() error {
		err := s.create(ctx, secret, nil)
		if !alreadyExists(err) {
			return err
		}
		if err := s.remove(ctx, "secrets", nameOf(secret)); err != nil {
			return err
		}
		return s.create(ctx, secret, nil)
	})
}

// helperRules are what the namespace requires of the relay and the probes.
type helperRules struct {
	helperUser       object
	dropsTolerations bool // GKE's Autopilot, for one, refuses a toleration for GPUs in a pod that has none
}

// findHelperRules tries pods in dry runs. If none is admitted, the real one reports why.
func (t *template) findHelperRules(ctx context.Context) (helperRules, error) {
	candidates := []helperRules{{nonRootUser, false}, {nobodyUser, false}}
	if t.patchSpec()["tolerations"] != nil {
		candidates = append(candidates, helperRules{nonRootUser, true}, helperRules{nobodyUser, true})
	}
	for _, rules := range candidates {
		t.helperRules = rules
		var admitted podSpec
		var rejection error
		err := t.retry(ctx, func() error {
			if rejection = t.dryRun(ctx, t.newProbe(t.name, t.relayImage, "", rules.helperUser), &admitted); isTransient(rejection) {
				return rejection
			}
			return nil
		})
		if err != nil {
			return rules, err
		}
		if !isRejection(rejection) {
			if !admitted.hasUser() { // OpenShift chooses one, and would refuse any other
				rules.helperUser = nobodyUser
			}
			return rules, nil
		}
	}
	return helperRules{helperUser: nobodyUser}, nil
}

// podSpec is the part of an admitted pod that says who its user is.
type podSpec struct {
	Spec struct {
		SecurityContext struct{ RunAsUser int }
		Containers      []struct {
			Name            string
			SecurityContext struct{ RunAsUser int }
		}
	}
}

// hasUser reports whether the task's container has a user. A sidecar may have been injected with its own.
func (p podSpec) hasUser() bool {
	for _, c := range p.Spec.Containers {
		if c.Name == taskContainer && c.SecurityContext.RunAsUser != 0 {
			return true
		}
	}
	return p.Spec.SecurityContext.RunAsUser != 0
}
