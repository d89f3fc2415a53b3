package fsm_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// packsUpload returns the upload of the packs with these contents, separated by commas.
func packsUpload(contents string) *state.Upload {
	var digests []byte
	for content := range strings.SplitSeq(contents, ",") {
		digest := sha256.Sum256([]byte(content))
		digests = append(digests, digest[:]...)
	}
	return state.NewUpload(sheaf.DefaultNamespace, digests, 1)
}

// upload returns the command of these lines:
//
//	upload begin R CONTENT · upload commit R N · upload put CONTENT,… · upload expire AGE
//	upload job R CONTENT,… · upload standing NAME CONTENT,…   a job that reads the upload
func (s *script) upload(arg func(int) string) *fsm.Command {
	c := new(fsm.WriteUpload)
	job := fmt.Sprintf(`{"name":%q,"namespace":"default","count":1,"retry":{"attempts":1},"inputs":[{"source":%q}]`,
		arg(2), packsUpload(arg(3)).URL)
	switch arg(1) {
	case "job":
		return fsm.NewCommand(&fsm.RegisterJob{Run: arg(2), JobJson: []byte(job + "}")})
	case "standing":
		return fsm.NewCommand(&fsm.WriteStanding{Namespace: sheaf.DefaultNamespace, Name: arg(2), NextMs: 1,
			JobJson: []byte(job + `,"periodic":{"cron":"@daily"}}`)})
	case "begin":
		c.Step = &fsm.WriteUpload_BeginPack_{
			BeginPack: &fsm.WriteUpload_BeginPack{Run: arg(2), Namespace: sheaf.DefaultNamespace, Sha256: packsUpload(arg(3)).Packs}}
	case "commit":
		c.Step = &fsm.WriteUpload_CommitPack_{
			CommitPack: &fsm.WriteUpload_CommitPack{Run: arg(2), Node: arg(3), OutputDigest: make([]byte, sha256.Size)}}
	case "put":
		c.Step = &fsm.WriteUpload_Put_{
			Put: &fsm.WriteUpload_Put{Namespace: sheaf.DefaultNamespace, Packs: packsUpload(arg(2)).Packs, Indexes: 1}}
	case "expire":
		age, err := time.ParseDuration(arg(2))
		if err != nil {
			s.t.Fatal(err)
		}
		c.Step = &fsm.WriteUpload_Expire_{Expire: &fsm.WriteUpload_Expire{BeforeMs: s.ms - age.Milliseconds()}}
	}
	return fsm.NewCommand(c)
}

// uploads counts the uploads and lists the runs of packs.
func (s *script) uploads() string {
	var packs []sheaf.RunID
	for r := range s.snap().Runs() {
		if r.IsPack() {
			packs = append(packs, r.ID)
		}
	}
	return fmt.Sprintf("%d uploads, packs %v", len(slices.Collect(s.snap().Uploads())), packs)
}
