// Package checkout stages a partition with the code that its executions use, and writes it as an archive. It never reads secrets.
package checkout

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/upstream"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/checkout"
	"github.com/sheaf-run/agent/sheaf"
)

// Write writes the archive of a partition to w. chunks are those of the shard manifest that contain it, if the run has one. Files are
// staged in a temporary directory below tmp.
func Write(ctx context.Context, w io.Writer, req *checkout.Request, chunks [][]byte, sources source.Config, tmp string) (err error) {
	job := req.Job
	all := shard.Whole(job.Inputs)
	if len(chunks) > 0 {
		list, err := shard.Decode(chunks, req.Partition, 1)
		if err != nil {
			return fmt.Errorf("read the shard of partition %d: %w", req.Partition, err)
		}
		all = list[0]
	}
	own, broadcasts := all.CutBroadcasts(job)
	m, workspace, err := describe(req, &own)
	if err != nil {
		return err
	}
	m.InheritsEnv = sources.TaskEnv != nil && workspace == nil
	dir, err := os.MkdirTemp(tmp, "checkout-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rmtree.Tree(dir)) }()
	inputs, closeInputs, err := openInputs(job.Inputs, sources)
	if err != nil {
		return err
	}
	defer closeInputs()
	if job.IsDownstream() {
		if inputs, err = upstream.Open(ctx, job, &own, inputs, sources); err != nil && !errors.Is(err, upstream.ErrDropped) {
			return err
		}
		all = upstream.Shard(job, all)
	}
	var mounts []stage.Mount
	if workspace != nil {
		q := sandbox.Request{Run: req.Run, Inputs: inputs, Shard: own, Broadcasts: broadcasts, Stager: &stage.Stager{},
			Workspace: workspace}
		mounts, err = stageWorkspace(ctx, dir, q, m)
	} else {
		s := &stager{inputs: inputs, dir: filepath.Join(dir, "inputs"), submitted: req.Submitted}
		mounts, err = s.stage(ctx, job, all)
		m.Warnings = s.allWarnings()
		for i := range mounts {
			mounts[i].Target = checkout.RootDir + mounts[i].Target
		}
	}
	if err != nil {
		return err
	}
	if job.Task.Driver == "wasm" {
		module, err := stageModule(ctx, m, sources, filepath.Join(dir, "module"))
		if err != nil {
			return fmt.Errorf("fetch the module: %w", err)
		}
		mounts = append(mounts, module)
	}
	if job, err = results.WithTaskFiles(ctx, job, sources); err != nil {
		return err
	}
	return writeArchive(&archive{tar.NewWriter(w)}, m, job, &own, mounts)
}

// describe expands the task, and its workspace if it has one, for the partition.
func describe(req *checkout.Request, own *sheaf.Shard) (*checkout.Manifest, *sheaf.Workspace, error) {
	job, node := req.Job, &req.Node
	task, err := sandbox.Compile(req.Run, job, req.Partitions, sandbox.Node{NodeID: node.ID, NodeName: node.Name, Region: node.Region,
		Datacenter: node.Datacenter, Attributes: node.Attributes, IsCheckout: true})
	if err != nil {
		return nil, nil, err
	}
	m := &checkout.Manifest{
		Run:       req.Run,
		Partition: req.Partition,
		Submitted: req.Submitted,
		Driver:    job.Task.Driver,
		Digest:    req.Digest,
		Network:   job.Task.Network,
		Secrets:   job.Task.Secrets,
		HostPaths: node.Attributes["driver."+job.Task.Driver+".mounts"] == "none",
	}
	addMounts(m, job)
	var mounts []*driverpb.Mount
	for _, mount := range m.Mounts {
		mounts = append(mounts, &driverpb.Mount{Source: checkout.Root + mount.Path, Target: mount.Path})
	}
	if m.WorkDirOutput && m.HostPaths {
		mounts = append(mounts, &driverpb.Mount{Source: checkout.Root + "/../" + checkout.WorkDir, Target: sheaf.WorkingDir})
	}
	id := string(sheaf.NewExecutionID(req.Run, req.Partition, req.Attempt))
	item := task.Item(own, mounts)
	if job.Task.Driver != "containerd" { // its script has no such path outside the container
		item.WorkDir = checkout.Cwd
	}
	raw, env := task.Expand(uint32(req.Partition), req.Attempt, id, item)
	sandbox.HostPaths(env, mounts)
	var config struct {
		Command, Image, Module string
		Entrypoint, Args       []string
		WorkDir                string `json:"work_dir"`
		RegistrySecret         string `json:"registry_secret"`
	}
	if err := drivers.DecodeConfig(job.Task.Driver, raw, &config); err != nil {
		return nil, nil, err
	}
	if job.Task.Worker != nil {
		request := task.WorkerRequest(uint32(req.Partition), req.Attempt, id, item, own, mounts)
		request.AddEnv(env, task.Varies)
		// JSON has escaped the marker of the root. An escaped backslash before "u0000" is not one.
		unescapeRoot := strings.NewReplacer(`\\`, `\\`, `\u0000`, checkout.Root)
		m.Request = []byte(unescapeRoot.Replace(string(request.AppendLine(nil))))
		env = append(slices.DeleteFunc(env, task.Varies), sheaf.WorkerInVariable+"=/dev/stdin", sheaf.WorkerOutVariable+"=/dev/stderr")
	}
	m.Env = toBytes(env)
	m.Config = checkout.Config{Program: []byte(config.Command + config.Image + config.Module), Entrypoint: toBytes(config.Entrypoint),
		Args: toBytes(config.Args), WorkDir: config.WorkDir}
	switch s := job.Split; {
	case s.Columns() != nil && s.Batched():
		for _, d := range own.Data {
			m.Values = append(m.Values, toBytes(sheaf.RowValues(d.Key))...)
		}
	case s.Columns() != nil:
		m.Values = toBytes(slices.DeleteFunc(sheaf.RowValues(own.Key), sheaf.IsMixed))
	case s != nil && s.Stdin:
		m.Stdin = []byte(own.Data[0].Atoms[0].Path)
	}
	for _, f := range job.Task.Files {
		m.Files = append(m.Files, f.Path)
	}
	if s := job.Task.Setup; s != nil {
		m.Setup = s.Command
	}
	return m, task.Workspace(uint32(req.Partition), req.Attempt, id, own), nil
}

func addMounts(m *checkout.Manifest, job *sheaf.Job) {
	for _, in := range job.MountedInputs() {
		if isMounted(job, in.Name) {
			m.Mounts = append(m.Mounts, checkout.Mount{Path: in.Mount})
		}
	}
	if hasShardFile(job) {
		m.Mounts = append(m.Mounts, checkout.Mount{Path: sandbox.ShardMount})
	}
	for _, out := range job.Outputs {
		if out.Path == sheaf.WorkingDir {
			m.WorkDirOutput = true
		} else {
			m.Mounts = append(m.Mounts, checkout.Mount{Path: out.Path, Writable: true})
		}
	}
}

func hasShardFile(job *sheaf.Job) bool { return job.Split != nil && job.Split.Columns() == nil }

func toBytes(list []string) (out [][]byte) {
	for _, s := range list {
		out = append(out, []byte(s))
	}
	return out
}

func openInputs(list []sheaf.Input, sources source.Config) (inputs []stage.Input, closeAll func(), err error) {
	var opened []source.Source
	closeAll = func() {
		for _, s := range opened {
			_ = s.Close() // read-only
		}
	}
	for _, in := range list {
		src, err := source.OpenInput(in, sources)
		if err != nil {
			closeAll()
			return nil, nil, fmt.Errorf("open input %q: %w", in.Name, err)
		}
		opened = append(opened, src)
		inputs = append(inputs, stage.Input{Name: in.Name, Mount: in.Mount, Source: src})
	}
	return inputs, closeAll, nil
}

// stageModule stages the module of a WebAssembly task, and replaces its URL in the manifest by its name.
func stageModule(ctx context.Context, m *checkout.Manifest, sources source.Config, dir string) (stage.Mount, error) {
	url := string(m.Config.Program)
	if strings.HasPrefix(url, "/") {
		url = sheaf.FileURL(url)
	}
	module := []sheaf.Input{{Name: "module", Source: url, Mount: "/module"}}
	inputs, closeInputs, err := openInputs(module, sources)
	if err != nil {
		return stage.Mount{}, err
	}
	defer closeInputs()
	tree, err := new(stage.Stager).Stage(ctx, dir, shard.Whole(module), inputs)
	if err != nil {
		return stage.Mount{}, err
	}
	files, err := os.ReadDir(tree.Mounts[0].Host)
	if err != nil {
		return stage.Mount{}, err
	}
	if len(files) != 1 || !files[0].Type().IsRegular() {
		return stage.Mount{}, sheaf.Invalid.Errorf("%s is not a single file", url)
	}
	m.Config.Program = []byte(files[0].Name())
	return stage.Mount{Host: tree.Mounts[0].Host, Target: checkout.ProgramDir}, nil
}

func writeArchive(a *archive, m *checkout.Manifest, job *sheaf.Job, own *sheaf.Shard, mounts []stage.Mount) error {
	manifest, err := json.Marshal(m)
	if err != nil {
		return err
	}
	err = errors.Join(a.addBytes(checkout.ManifestName, manifest), a.addDir(checkout.WorkDir))
	for _, mount := range m.Mounts {
		err = errors.Join(err, a.addDir(checkout.RootDir+mount.Path))
	}
	for _, f := range job.Task.Files {
		err = errors.Join(err, a.addJobFile(path.Join(checkout.WorkDir, f.Path), f))
	}
	if hasShardFile(job) {
		name := path.Join(checkout.RootDir, sandbox.ShardMount, stage.ShardName)
		err = errors.Join(err, a.addBytes(name, shard.AppendShardFile(nil, own)))
	}
	if err != nil {
		return err
	}
	for _, mount := range mounts {
		if err := a.addTree(mount); err != nil {
			return err
		}
	}
	return errors.Join(a.addBytes(checkout.EndName, nil), a.Close())
}
