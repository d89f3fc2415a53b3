package jobspec

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// secretDir is the default directory for secrets.
const secretDir = "/secrets"

// secret reads a secret block.
func (b *block) secret() sheaf.TaskSecret {
	s := sheaf.TaskSecret{Name: b.label}
	b.stringArg("env", &s.Env)
	b.pathArg("file", &s.File)
	b.reportUnknown()
	return s
}

// secretDefaults sets the file of each secret that has neither a file nor a variable.
func secretDefaults(field string, list []sheaf.TaskSecret, isSet func(string) bool) {
	for i := range list {
		item := fmt.Sprintf("%s[%d]", field, i)
		if s := &list[i]; s.Env == "" && s.File == "" && !isSet(item+".env") && !isSet(item+".file") {
			s.File = path.Join(secretDir, s.Name)
		}
	}
}

// secrets checks the secrets of a task: every variable and every file must have one meaning. The servers check whether
// the job may use them.
func (c *checker) secrets(field string, t *sheaf.Task) {
	if len(t.Secrets) > sheaf.MaxTaskSecrets {
		c.fail(field, fmt.Sprintf("there are %d secrets", len(t.Secrets)), fmt.Sprint(sheaf.MaxTaskSecrets),
			"combine related values into one secret")
	}
	vars, files, shown := map[string]string{}, map[string]string{}, map[string]string{}
	for i, s := range t.Secrets {
		path := fmt.Sprintf("%s[%d]", field, i)
		c.name(path+".name", "secret", s.Name)
		switch {
		case s.Env != "" && s.File != "":
			c.fail(path, fmt.Sprintf("secret %s is both a variable and a file", quoted(s.Name)), "",
				"write a block for each, with the same name")
		case s.Env == "" && s.File == "":
			c.fail(path, fmt.Sprintf("secret %s is neither a variable nor a file", quoted(s.Name)), "",
				`write env = "TOKEN" or file = "/secrets/token"`)
		case s.Env != "":
			c.secretEnv(path+".env", s, t.Env, vars)
		default:
			c.secretFile(path+".file", s, files)
			v := "SHEAF_SECRET_" + sheaf.VariableName(s.Name)
			if other, ok := shown[v]; ok {
				c.fail(path+".name", fmt.Sprintf("the files of secrets %s and %s use the same variable %s",
					quoted(other), quoted(s.Name), v),
					"", "rename one of them, or make it a variable")
			}
			shown[v] = s.Name
		}
	}
	if name, ok := t.Config[sheaf.RegistrySecret].(string); ok {
		c.name(parentPath(field)+".config."+sheaf.RegistrySecret, "secret", name)
	}
}

func (c *checker) secretEnv(path string, s sheaf.TaskSecret, env, vars map[string]string) {
	c.envName(path, s.Env)
	if other, ok := vars[s.Env]; ok {
		c.fail(path, fmt.Sprintf("secrets %s and %s are the same variable %s", quoted(other), quoted(s.Name), quoted(s.Env)), "",
			"change one of them")
	}
	vars[s.Env] = s.Name
	if _, ok := env[s.Env]; ok {
		c.fail(path, fmt.Sprintf("variable %s is also set in env", quoted(s.Env)), "", "leave one of the two out")
	}
}

func (c *checker) secretFile(field string, s sheaf.TaskSecret, files map[string]string) {
	if !c.mountPath(field, "file", s.File, secretDir+"/"+s.Name) {
		return
	}
	if dir := path.Dir(s.File); sheaf.IsSystemDir(dir) {
		c.fail(field, fmt.Sprintf("file %s is in %s, which would then contain only secrets", quoted(s.File), quoted(dir)), "",
			fmt.Sprintf(`use a separate directory, as in "%s/%s"`, secretDir, s.Name))
		return
	}
	if other, ok := files[s.File]; ok {
		c.fail(field, fmt.Sprintf("secrets %s and %s are the same file %s", quoted(other), quoted(s.Name), quoted(s.File)), "",
			"change one of them")
	}
	files[s.File] = s.Name
}

// secretMountPoints returns the directories of a task's secrets, each once. They are mounted like inputs.
func secretMountPoints(field string, list []sheaf.TaskSecret) []mountPoint {
	var all []mountPoint
	for i, s := range list {
		dir := path.Dir(s.File)
		if s.File == "" || slices.ContainsFunc(all, func(p mountPoint) bool { return p.path == dir }) {
			continue
		}
		all = append(all, mountPoint{fmt.Sprintf("%s[%d].file", field, i), "secret " + quoted(s.Name), dir})
	}
	return all
}

func (w *writer) secret(s sheaf.TaskSecret) {
	w.open("secret", s.Name)
	w.stringArg("env", s.Env, "")
	def := ""
	if s.Env == "" {
		def = path.Join(secretDir, s.Name)
	}
	w.stringArg("file", s.File, def)
	w.close()
}

// isTaskVariable reports whether every task has a variable with that name.
func isTaskVariable(name string) bool {
	return slices.Contains(reservedVariables, name) || slices.ContainsFunc([]string{"SHEAF_INPUT_", "SHEAF_OUTPUT_", "SHEAF_SECRET_"},
		func(p string) bool { return strings.HasPrefix(name, p) })
}
