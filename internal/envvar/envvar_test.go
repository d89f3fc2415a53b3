package envvar

import (
	"strings"
	"testing"
)

func TestCompared(t *testing.T) {
	for script, want := range map[string]string{
		"echo $A ${B:-x} ${#C} D": "A B C", "echo $((N*4)) M": "N", "(( (A*(B+1)) > $C )) && D": "A B C", "echo $(( {} + N ))": "N",
		"echo ${A[I]} ${S:O:L}": "A I L O S", "let X=N+1; Y": "N X let", "[[ N -gt M ]]": "M N gt", "[ 1 -gt $M ]": "M gt",
		"echo ${A:$B}": "A B", "$PATH $SSH_TTY $HF_TOKEN $PGPASSWORD $AWS_ACCESS_KEY_ID $MAX_TOKENS $MONKEY": "MAX_TOKENS MONKEY",
		"$EPOCH $EPOCHS $EPOCHSECONDS $BASH_SOURCE $BASHPID $HOST $HOSTNAME":     "EPOCH EPOCHS HOST HOSTNAME",
		"$HOME $PWD $TMPDIR $SLURM_JOB_ID $CUDA_VISIBLE_DEVICES $TEMP $SORT_KEY": "SORT_KEY TEMP",
		"$SECRET $A_SECRET_B $OPENAI_API_KEY $TOKENIZER":                         "TOKENIZER",
	} {
		if got := strings.Join(Compared(script), " "); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

func TestChanged(t *testing.T) {
	s := Take([]string{"SAME=1", "GONE=", "A_TOKEN=1", "OWN=1", "SHLVL=1", "WINDOWID=1"})
	got := s.Changed([]string{"SAME=1", "NEW=", "A_TOKEN=2", "OWN=2", "SHLVL=2", "WINDOWID=2"}, map[string]string{"OWN": ""})
	if want := "A_TOKEN GONE NEW"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}
