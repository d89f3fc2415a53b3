package flagjob

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
)

// addBroadcasts applies -with. Like -input, it replaces the input of a jobspec that has the same mount.
func (f *jobFlags) addBroadcasts(j *sheaf.Job, command []string) error {
	var mounts []string
	for _, arg := range f.with {
		in, err := parseBroadcast(arg)
		if err != nil {
			return err
		}
		index := slices.IndexFunc(j.Inputs, func(other sheaf.Input) bool { return other.Mount == in.Mount })
		switch {
		case slices.Contains(mounts, in.Mount), index >= 0 && !j.Inputs[index].Broadcast:
			return exit.Usagef("-with %q: another input is mounted at %s\nwrite it as SOURCE:MOUNT", arg, in.Mount)
		case index >= 0:
			j.Inputs[index].Source = in.Source
			in.Name = j.Inputs[index].Name
		default:
			taken := func(other sheaf.Input) bool { return sheaf.VariableName(other.Name) == sheaf.VariableName(in.Name) }
			base := in.Name
			for n := 2; slices.ContainsFunc(j.Inputs, taken); n++ {
				in.Name = fmt.Sprint(base, n)
			}
			j.Inputs = append(j.Inputs, in)
		}
		mounts = append(mounts, in.Mount)
		if namesRelativePath(command, arg) {
			f.warn([]string{
				fmt.Sprintf("the command names %q, but tasks find the files of -with in %s\nuse that directory, or $SHEAF_INPUT_%s",
					arg, in.Mount, sheaf.VariableName(in.Name)),
			})
		}
	}
	return nil
}

// parseBroadcast parses SOURCE or SOURCE:MOUNT.
func parseBroadcast(arg string) (sheaf.Input, error) {
	location, mount := arg, ""
	if colon := strings.LastIndex(arg, ":/"); colon > 0 && !strings.HasPrefix(arg[colon:], "://") {
		if _, err := os.Stat(arg); err != nil {
			location, mount = arg[:colon], path.Clean(arg[colon+1:])
		}
	}
	if location == "" {
		return sheaf.Input{}, exit.Usagef("-with needs a directory, a file or a URL")
	}
	source, err := toURL(location)
	if err != nil {
		return sheaf.Input{}, exit.Usagef("-with %q: %v", arg, err)
	}
	if mount != "" {
		return sheaf.Input{Name: deriveName(path.Base(mount)), Source: source, Mount: mount, Broadcast: true}, nil
	}
	name := deriveName(path.Base(location))
	if base := path.Base(location); base == "." || base == ".." {
		name = deriveName(path.Base(source))
	}
	return sheaf.Input{Name: name, Source: source, Mount: "/" + name, Broadcast: true}, nil
}

// namesRelativePath reports whether a word of a command is a relative path, or is below it.
func namesRelativePath(command []string, name string) bool {
	name = path.Clean(name)
	return !path.IsAbs(name) && slices.ContainsFunc(strings.Fields(strings.Join(command, " ")), func(word string) bool {
		return strings.HasPrefix(path.Clean(word)+"/", name+"/")
	})
}
