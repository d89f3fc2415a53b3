package main

import "strings"

// job writes files that Windows cannot store under their names.
const job = `job "names" {
  output "con" {
    path = "/c"
  }
  task "write" {
    driver = "exec"
    config {
      command = "sh"
      args = ["-c", <<-EOT
        cd /c
        echo device > aux.txt
        echo colon > 'a:b?'
        echo upper > Same
        echo lower > same
        echo printed
      EOT
      ]
    }
  }
}
`

// pipeline has an input of this machine.
const pipeline = `job "reads" {
  input "up" { source = "./up" }
  shell = "test -f up/sub/tool"
}
`

// longPath is a directory whose path exceeds Windows' old limit of 260 characters.
var longPath = strings.Repeat("a-folder-with-a-long-name/", 12) + "result"

// onCluster returns the arguments of `agent run` with the directory up as its project.
func onCluster(args ...string) []string {
	return append([]string{"run", "-on", "cluster", "-project", "up"}, args...)
}

// returned has the files that those commands must leave.
var returned = map[string]string{"up/sub/tool.txt": "uploaded\nagain\n", "res/deep/tool": "again\n"}

// step is a command with the expected exit code and a part of the output.
type step struct {
	args []string
	code int
	want string
}

var steps = []step{
	{[]string{"version"}, 0, "+wine"},
	{[]string{"job", "validate", "job.hcl"}, 0, `job "names" is valid`},
	{[]string{"job", "validate", "-"}, 0, `job "names" is valid`},
	{[]string{"job", "plan", "job.hcl"}, 0, "would run 1 partition"},
	{[]string{"input", "preview", "job.hcl"}, 0, "1 partition"},
	{[]string{"job", "run", "job.hcl", "-o", "run"}, 0, "manifest.json has the original ones"},
	{[]string{"job", "results", "last", "-o", `C:\` + strings.ReplaceAll(longPath, "/", `\`)}, 0, "4 files of output"},
	{[]string{"job", "results", "last", "-o", `C:\` + strings.ReplaceAll(longPath, "/", `\`)}, 0, "4 files of output"},
	{[]string{"job", "results", "last"}, 0, "a:b?"},
	{[]string{"job", "logs", "last"}, 0, "printed"},
	{[]string{"job", "list", "-q"}, 0, "names-"},
	{[]string{"job", "stop", "last"}, 0, "succeeded"},
	{[]string{"node", "list"}, 0, "ready"},
	{[]string{"secret", "put", "text"}, 0, "secret text"},
	{[]string{"tls", "init"}, 0, "ca.pem"},
	{[]string{"tls", "init"}, 2, "already exists"},
	{[]string{"tls", "show", "ca.pem"}, 0, "authority"},
	{[]string{"operator", "snapshot", "save", "state"}, 0, "runs"},
	{[]string{"operator", "snapshot", "inspect", "state"}, 0, "runs"},
	{[]string{"input", "pack", "run", "-o", "run.car"}, 0, "bafy"},
	{[]string{"input", "upload", "run"}, 0, "upload://default/"},
	{[]string{"input", "upload", "run"}, 0, "sent 0 B"},
	{[]string{"job", "run", "-unordered", "-upload", "-input", `.\up:/in`, "--", "sh", "-c", "$SHEAF_INPUT_INPUT/sub/tool"}, 0, "uploaded"},
	{onCluster("up/sub/*", "-o", `res\deep`, "--", "./{} | tee {}.txt; cd up; echo out > {out}"), 0, "uploaded"},
	{onCluster("up/sub/*l", "-o", `res\deep`, "-with", "up/sub/tool.txt", "--",
		"cd up; echo again >> sub/tool.txt; echo again > {out}"), 0, ""},
	{onCluster("up/sub/tool", "-resume", "--", "./{}"), 0, "0 of 1 item done"},
	{onCluster("up/sub/tool", "-resume", "--", "./{}"), 0, "1 of 1 item done"},
	{onCluster(`up\sub\*l`, "--", "echo {}"), 0, "up/sub/tool"},
	{[]string{"run", "-on", "cluster", "pipeline.hcl"}, 0, "1 succeeded"},
	{onCluster("up/sub/tool", "--", "echo 1 > Twin; echo 2 > twin; cat {}"), 3, "ignores case"},
	{onCluster("up/sub/tool", "-o", "res", "--", "echo 1 > {out}.A; echo 2 > {out}.a"), 3, "ignores case"},
	{onCluster("up/sub/tool", "--", "cp {} 'a:b'"), 3, "no valid path on this machine"},
	{[]string{"completion", "powershell"}, 0, "Register-ArgumentCompleter"},
	{[]string{"job", "run", "-exec", "-input", `C:\data:/in`, "--", "ls"}, 2, "clients run on Linux"},
	{[]string{"job", "run", "-local", "job.hcl"}, 2, "clients need Linux"},
	{[]string{"dev"}, 2, "clients need Linux"},
}
