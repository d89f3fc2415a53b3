package output

import (
	"fmt"
	"strconv"
	"strings"
)

// settingFlags has the flags that set arguments of a jobspec.
var settingFlags = map[string]string{
	"config.cwd":           "-cwd",
	"count":                "-count",
	"name":                 "-name",
	"parallelism.constant": "-j",
	"resources.cores":      "-cores",
	"resources.disk":       "-disk",
	"resources.memory":     "-memory",
	"retry.attempts":       "-retries",
	"retry.max_memory":     "-max-memory",
	"split.base_path":      "-base-path",
	"split.batch_size":     "-batch-size",
	"split.glob":           "-glob",
	"split.group_by":       "-group-by",
	"split.header":         "-header",
	"split.max_bytes":      "-max-bytes",
	"split.records":        "-records",
}

// SettingFlag returns the flag for the path of an argument in a jobspec, or "".
func SettingFlag(path string) string { return settingFlags[strings.TrimPrefix(path, "task.")] }

// Setting returns what the user would write to set an argument of the form BLOCK.NAME: its flag if flags define the job, and otherwise HCL.
func (ui *UI) Setting(path, value string) string {
	flag := SettingFlag(path)
	if ui.HasFlags && flag != "" {
		return flag + " " + value
	}
	if _, err := strconv.Atoi(value); err != nil {
		value = strconv.Quote(value)
	}
	block, name, _ := strings.Cut(path, ".")
	return fmt.Sprintf("%s { %s = %s }", block, name, value)
}

// NameFlags replaces the arguments that a node's message names with their flags, if flags define the job.
func (ui *UI) NameFlags(message string) string {
	if !ui.HasFlags {
		return message
	}
	for _, path := range []string{"resources.memory", "resources.disk"} { // the others that nodes name have no flag
		message = strings.ReplaceAll(message, path, settingFlags[path])
	}
	return message
}
