package command

import (
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

func inputUpload(e *env) *cobra.Command {
	return newCommand("upload DIR", "Copy a directory or file to the cluster",
		"Sends a directory or a file to the cluster, and prints a source URL that jobs of the namespace can read.\n"+
			"It sends only what earlier uploads lack, so repeating it continues an interrupted upload.\n"+
			"The upload is kept while a run or a standing job refers to it, and a day longer.",
		func(c *cobra.Command, args []string) error {
			client, err := e.conn.Client()
			if err != nil {
				return err
			}
			root := userfile.ExpandHome(args[0])
			got, err := upload.Send(c.Context(), client, upload.Tree{Root: root}, upload.Printer(e.ui.Stderr, phrase.Escape(root)))
			if err != nil {
				return err
			}
			got.NoteLinks(e.ui, root)
			if !e.ui.Structured() {
				e.ui.Hintf("%s, %s; sent %s", phrase.Count(got.Files, "file"), phrase.Bytes(got.Bytes), phrase.Bytes(got.SentBytes))
			}
			return e.ui.Resultf(got, got.URL, "%s", got.URL)
		})
}
