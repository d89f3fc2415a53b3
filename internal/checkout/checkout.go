// Package checkout defines the tar archive in which a node sends everything that one partition needs to run.
//
// The archive begins with [ManifestName] and ends with [EndName], so that a reader can detect truncation.
package checkout

import (
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Names in the archive.
const (
	ManifestName = "partition.json"
	RootDir      = "root"    // the task's tree: inputs, empty outputs and the shard file, each at its path
	WorkDir      = "work"    // the task's working directory, with the job's files
	ProgramDir   = "program" // the WebAssembly module
	EndName      = "complete"
)

// Root stands for [RootDir] in the task's arguments and variables, before each path of the tree that Sheaf supplies. No other value
// can contain this byte.
const Root = "\x00"

// Cwd stands for the working directory in a workspace, like [Root].
const Cwd = Root + "cwd"

// TemporaryPiecesMeta is the key in a job's meta that marks pieces which the command line cut and provided. They end with the run.
const TemporaryPiecesMeta = "temporary_pieces"

// Manifest describes a partition. Values that may not be UTF-8 are byte slices.
type Manifest struct {
	Run       sheaf.RunID `json:"run"`
	Partition int         `json:"partition"`
	Submitted time.Time   `json:"submitted"`
	Driver    string      `json:"driver"`
	Network   string      `json:"network"`
	Digest    string      `json:"digest,omitempty"` // of the image or module

	Config  Config             `json:"config"`
	Env     [][]byte           `json:"env"`
	Values  [][]byte           `json:"values,omitempty"`  // of the partition's rows
	Secrets []sheaf.TaskSecret `json:"secrets,omitempty"` // without their values
	Files   []string           `json:"files,omitempty"`   // in WorkDir
	Stdin   []byte             `json:"stdin,omitempty"`   // a path in the tree
	Dir     string             `json:"dir,omitempty"`     // the working directory of a workspace, below WorkDir
	Setup   string             `json:"setup,omitempty"`   // its command
	Request []byte             `json:"request,omitempty"` // the line that a worker gets

	Mounts        []Mount `json:"mounts,omitempty"`
	WorkDirOutput bool    `json:"work_dir_output,omitempty"` // the working directory is an output
	HostPaths     bool    `json:"host_paths,omitempty"`      // the task had no mounts, and got paths of the host
	InheritsEnv   bool    `json:"inherits_env,omitempty"`    // the task inherited the variables of the user's shell

	Warnings []string `json:"warnings,omitempty"` // about inputs that changed since the split
}

// Config is the driver's config with its references expanded.
type Config struct {
	Program    []byte   `json:"program"` // command, image, or the module's name in ProgramDir
	Entrypoint [][]byte `json:"entrypoint,omitempty"`
	Args       [][]byte `json:"args,omitempty"`
	WorkDir    string   `json:"work_dir,omitempty"` // of a task that ran in place
}

// Mount is a directory of the task's tree.
type Mount struct {
	Path     string `json:"path"`
	Writable bool   `json:"writable,omitempty"`
}

// Request describes the partition to a node.
type Request struct {
	Run        sheaf.RunID `json:"run"`
	Job        *sheaf.Job  `json:"job"`
	Submitted  time.Time   `json:"submitted"`
	Digest     string      `json:"digest"`
	Partitions int         `json:"partitions"`
	Partition  int         `json:"partition"`
	Attempt    uint32      `json:"attempt"`
	Node       sheaf.Node  `json:"node"` // that ran the partition, or could run it
}
