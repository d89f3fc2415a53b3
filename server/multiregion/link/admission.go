package link

import (
	"encoding/json"

	"github.com/sheaf-run/agent/sheaf"
)

// Admission decides which regions may send work to this one. The home has checked the submitter's token, which this region may not know.
type Admission struct {
	// Accept has the namespaces in which each region may send work. The key "*" stands for regions without an entry. nil accepts all.
	Accept map[string]sheaf.NamespacePatterns
	// Audit records that a region has sent a run, and why it was rejected. It may be nil.
	Audit func(home, namespace string, run sheaf.RunID, rejection error)
}

// Check returns an error if a region may not send work in a namespace.
func (a Admission) Check(home, namespace string) error {
	patterns, ok := a.Accept[home]
	if !ok {
		patterns = a.Accept["*"]
	}
	if a.Accept == nil || len(patterns) > 0 && patterns.Match(namespace) {
		return nil
	}
	return sheaf.Denied.Errorf("it accepts no work of region %s in namespace %q", home, namespace).WithField("federation.accept").
		WithHint("add them to accept in the federation block of its servers")
}

// admit calls register, which creates the share with an ID, if a home may send its job. It records rejections and new shares.
func (l *Links) admit(home string, run, share sheaf.RunID, jobJSON []byte, register func() error) error {
	job := struct {
		Namespace string `json:"namespace"`
	}{sheaf.DefaultNamespace}
	if err := json.Unmarshal(jobJSON, &job); err != nil {
		return sheaf.Invalid.New("the job cannot be read").WithCause(err).WithField("job")
	}
	known := l.Store.Snapshot().Run(share) != nil
	rejection := l.Admission.Check(home, job.Namespace)
	if rejection == nil {
		if err := register(); err != nil || known {
			return err
		}
	}
	if l.Admission.Audit != nil {
		l.Admission.Audit(home, job.Namespace, run, rejection)
	}
	return rejection
}
