package harness

// JobRunScenario is a script for bash that tests `agent job run` with the flags in $on, which name a temporary cluster. It needs the
// function await. Each partition writes a random word, so an equal output was reused. It prints JobRunScenarioOutput, and
// leaves stderr in the home directory.
const JobRunScenario = `mkdir in; echo a > in/1; echo hang > in/2; export CALLER=set
cat > one.hcl <<'END'
job "words" {
  reuse = true
  input "in" { source = "in" }
  split { glob = "*" }
  shell = <<-EOT
    read -r word < ${item.path}
    while [ $word = hang ]; do sleep 0.1; done
    echo $word $${CALLER:-unset} $(cat /proc/sys/kernel/random/uuid) > words/${item.name}; echo $word
  EOT
  output "words" {}
}
END
cat one.hcl - > two.hcl <<'END'
job "join" {
  input "words" { source = "job://words/words" }
  shell = "[ $SHEAF_ATTEMPT -gt 1 ] || exit 1; cat words/* > all/lines"
  output "all" {}
}
END
job_run() { agent job run $on -j 1 "$@" 2>> ~/stderr && echo exit 0 || echo exit $?; }
set -m; agent job run $on -j 1 -unordered one.hcl -o out > ~/first 2> ~/stderr & set +m
await 'grep -qs a ~/first'; kill -INT -$!; wait $! || echo exit $?; cp out/outputs/words/0/1 ~/before
echo b > in/2; job_run one.hcl -o out; cmp ~/before out/outputs/words/1; cut -d ' ' -f 1,2 out/outputs/words/*
job_run two.hcl -o first; job_run two.hcl -o second; diff first/join/all/lines second/join/all/lines; wc -l < second/join/all/lines
job_run -detach one.hcl; job_run -hold one.hcl; sed -i 's/reuse = true/on_request = true/' one.hcl; job_run one.hcl
`

// JobRunScenarioOutput is what JobRunScenario prints.
const JobRunScenarioOutput = "exit 4\nexit 0\na unset\nb unset\n" + "a\nb\nexit 0\na\nb\nexit 0\n2\n" + "exit 2\nexit 2\nexit 2\n"
