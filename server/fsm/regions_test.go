package fsm_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// registerJob reads "job R OPTIONS…".
func (s *script) registerJob(f []string) *fsm.RegisterJob {
	t := s.t
	t.Helper()
	c := &fsm.RegisterJob{Run: f[1], JobJson: jobJSON(t, f[2:]), Held: slices.Contains(f, "held"), Rerun: slices.Contains(f, "rerun")}
	for _, o := range f[2:] {
		switch k, v, _ := strings.Cut(o, "="); k {
		case "home":
			c.Home = v
		case "share":
			fields := strings.Split(v+":0", ":")
			c.Share = &fsm.Share{Home: fields[0], Cluster: "cluster-" + fields[0], Created: uint64(number(fields[1])),
				Epoch: number(fields[2])}
		case "total":
			total, chunks, _ := strings.Cut(v, "/")
			c.Share.Partitions, c.Share.Manifest = number(total), s.root(chunks)
		case "lists":
			run, first, _ := strings.Cut(v, ":")
			c.Share.Lists, c.Share.First = run, number(first)
		}
	}
	return c
}

func (s *script) regionCommand(f []string, arg func(int) string) *fsm.Command {
	one := func(items []string) *wire.Executions { return executions(arg(1), items)[0] }
	switch f[0] {
	case "region":
		id := sheaf.RegionNode(arg(1))
		return &fsm.Command{Body: &fsm.Command_RegisterNode{RegisterNode: &fsm.RegisterNode{Region: arg(1), BootId: arg(2),
			NodeJson: fmt.Appendf(nil, `{"id":%q,"name":%q}`, id, id)}}}
	case "silent":
		return &fsm.Command{Body: &fsm.Command_RegionSilent{RegionSilent: &fsm.RegionSilent{Run: arg(1), Region: arg(2),
			Session: s.session(string(sheaf.RegionNode(arg(2))))}}}
	case "remove-region":
		return &fsm.Command{Body: &fsm.Command_RemoveRegion{RemoveRegion: &fsm.RemoveRegion{Region: arg(1)}}}
	case "accept":
		return &fsm.Command{Body: &fsm.Command_AcceptRegion{AcceptRegion: &fsm.AcceptRegion{Region: arg(1), Cluster: arg(2),
			Epoch: number(arg(3))}}}
	}
	c := &fsm.ChangeShare{Run: arg(1), Created: uint64(number(arg(2)))}
	switch f[0] {
	case "assign":
		c.Assign = one(f[3:])
	case "drop":
		c.Drop = one(f[3:])
	case "end":
		c.Status = arg(3)
	case "copy":
		c.Chunk = &wire.ManifestChunk{Run: arg(1), SplitAttempt: 7, Sequence: number(arg(3)), First: number(arg(4)), Count: number(arg(5)),
			Data: chunkData("", arg(3))}
	case "copied":
		c.Seal = &wire.ManifestSeal{Run: arg(1), SplitAttempt: 7, Chunks: number(arg(3)), Partitions: number(arg(4)), Root: s.root(arg(3))}
	}
	return &fsm.Command{Body: &fsm.Command_ChangeShare{ChangeShare: c}}
}
