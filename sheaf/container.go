package sheaf

import "slices"

// Arguments of the container drivers that other parts interpret too.
const (
	// WritableRootArgument gives each execution a writable layer over the image.
	WritableRootArgument = "writable_root"
	// CwdArgument is the working directory in the container.
	CwdArgument = "cwd"
	// EntrypointArgument replaces the image's entrypoint.
	EntrypointArgument = "entrypoint"
)

// IsContainer reports whether the task runs in an image.
func (t *Task) IsContainer() bool { return t.Driver == "containerd" || t.Driver == "apptainer" }

// Artifact returns what nodes load before they run the task: "image", "module", or "" for nothing.
func (t *Task) Artifact() string {
	switch {
	case t.IsContainer():
		return "image"
	case t.Driver == "wasm":
		return "module"
	}
	return ""
}

// HasWritableRoot reports whether the task is a container that may write to its image's files.
func (t *Task) HasWritableRoot() bool {
	return t.IsContainer() && t.Config[WritableRootArgument] == true
}

// ClearsEntrypoint reports whether the task is a container that runs without its image's entrypoint and command.
func (t *Task) ClearsEntrypoint() bool {
	switch list := t.Config[EntrypointArgument].(type) {
	case []any:
		return t.IsContainer() && len(list) == 1 && list[0] == ""
	case []string:
		return t.IsContainer() && slices.Equal(list, []string{""})
	}
	return false
}

// UsesImageEntrypoint reports whether the task is a container without an entrypoint of its own.
func (t *Task) UsesImageEntrypoint() bool {
	decoded, _ := t.Config[EntrypointArgument].([]any)
	built, _ := t.Config[EntrypointArgument].([]string)
	return t.IsContainer() && len(decoded)+len(built) == 0
}
