package harness

// DoneScenario is a script for bash that tests -done and a product of files with the flags in $on. It needs the function await, and a
// directory $S that the tasks see too. It prints DoneScenarioOutput.
const DoneScenario = `mkdir in; echo A > in/a; echo B > in/b; echo '*.done' > .gitignore; export S
product() {
  agent run $on -done files.done 'in/*' -sweep q=1,2 -o out -- "[ {/}{q} != $1 ] && cp {} {out} && echo {/}{q}" > ~/ran 2> ~/err
  echo $? $(sort ~/ran)
}
printf 'item=in/a\tq=1\n' > files.done; product b1; product none; grep . out/*/*; grep -c succeeded out/results.csv; wc -l < files.done
set -m
agent run $on -done sweep.done -j 1 -sweep n=1..999 -env S -- 'echo n={n} >> $S/began; until [ -e $S/go ]; do sleep 0.02; done' 2> ~/err &
set +m
await '[ -s $S/began ]'; kill -INT -$!; await 'grep -q "Ctrl-C again" ~/err'; touch $S/go; wait $!; echo $?
diff <(sort $S/began) <(sort sweep.done); grep 999 sweep.done; find . -name '.sheaf-lock-*'
`

// DoneScenarioOutput is what DoneScenario prints.
const DoneScenarioOutput = "3 a2 b2\n0 b1\nout/q=1/b:B\nout/q=2/a:A\nout/q=2/b:B\n3\n4\n130\n"
