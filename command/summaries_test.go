package command

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// verbs begin the summaries of commands. A new command may need another.
const verbs = " Accept Add Adopt Back Cancel Change Check Collect Configure Convert Copy Create Delete Download Drain Draw" +
	" Explain Find Follow Force Forget Format Give Inspect Install Join Leave Let Limit List Maintain Make" +
	" Manage Move Pack Pause Preview Print Re-encrypt Recover Remove Replace Reset Restart Restore Resume" +
	" Retry Revoke Rotate Run Save Say Seal Set Show Sign Start Stop Store Submit Switch Take Transfer Verify Wait" +
	" Watch Write "

func TestSummaries(t *testing.T) {
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		if verb, _, _ := strings.Cut(c.Short, " "); c.HasParent() && !strings.Contains(verbs, " "+verb+" ") {
			t.Errorf("%s: got summary %q, want one that begins with a verb", c.CommandPath(), c.Short)
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(commandTree())
}
