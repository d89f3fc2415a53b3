package cluster

import (
	"context"
	"crypto/rand"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf"
)

// cleanupTimeout bounds the deletion of secrets at the end of a command.
const cleanupTimeout = 5 * time.Second

// credentials are the values of -env NAME that travel to a standing cluster as secrets. Whoever may read a job sees its variables, also
// after the run. Its methods may be called concurrently.
type credentials struct {
	mu      sync.Mutex
	secrets map[string]string // their names, by those of the variables
}

// protect replaces the credentials among the variables of a job by secrets that only this job may use.
func (c *credentials) protect(ctx context.Context, client *api.Client, req *request.Request, job *sheaf.Job) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(job.Task.Env)) {
		value := os.Getenv(name)
		if !req.Tasks.Forwards(name) || !envvar.IsUncompared(name) || value == "" || job.Task.Env[name] != sheaf.EscapeTemplate(value) {
			continue
		}
		if c.secrets[name] == "" {
			secret := "env-" + strings.ToLower(rand.Text())
			put := api.SecretPut{Value: []byte(value), Jobs: []string{job.Name}}
			if _, err := client.PutSecret(ctx, job.Namespace, secret, put); err != nil {
				return exit.Errorf(exit.Code(err), "cannot send $%s as a secret: %v\n"+
					"to store its value with the job instead, where others may read it, write -env %[1]s=\"$%[1]s\"", name, err)
			}
			c.secrets[name] = secret
		}
		delete(job.Task.Env, name)
		job.Task.Secrets = append(job.Task.Secrets, sheaf.TaskSecret{Name: c.secrets[name], Env: name})
	}
	return nil
}

// remove deletes the secrets. No task may start any more.
func (c *credentials) remove(ctx context.Context, ui *output.UI, client *api.Client, namespace string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, secret := range c.secrets {
		if err := client.DeleteSecret(ctx, namespace, secret); err != nil {
			ui.Warnf("the cluster still has the value of $%s: %v\nagent secret delete %s", name, err, secret)
		}
	}
}
