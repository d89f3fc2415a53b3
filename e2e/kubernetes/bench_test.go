//go:build kubernetes

package kubernetes

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// indexedJob defines a function that runs some items as a plain Job, four at a time.
const indexedJob = `indexed() {
k create -f - <<END
apiVersion: batch/v1
kind: Job
metadata: {name: plain}
spec:
  completionMode: Indexed
  completions: $1
  parallelism: 4
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, runAsUser: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
        - {name: c, image: "busybox:1.37", command: [sh, -c, 'echo \$JOB_COMPLETION_INDEX'],
           securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}
END
k wait --for condition=complete --timeout 20m job/plain; k delete job plain --wait=false
}
`

// BenchmarkItems compares short items in four pods with an Indexed Job. Only Sheaf's also get their file, and return a copy.
func BenchmarkItems(b *testing.B) {
	u := createTeam(b)
	u.timeout = 20 * time.Minute
	seconds := func(script string) float64 {
		u.run(`await '[ -z "$(k get pods -o name)" ]'`)
		began := time.Now()
		u.run(script)
		return time.Since(began).Seconds()
	}
	seconds(indexedJob + "indexed 1") // pulls the image
	for _, count := range []int{1, 200} {
		own := seconds(fmt.Sprintf(`n=%d; mkdir in$n; for i in $(seq $n); do echo $i > in$n/$i; done
			run -image busybox:1.37 -j 4 "in$n/*" -o out$n -- cp {} {out}; diff -r -x '.*' in$n out$n`, count))
		plain := seconds(fmt.Sprint(indexedJob, "indexed ", count))
		b.ReportMetric(own, fmt.Sprint("s/", count))
		b.ReportMetric(plain, fmt.Sprint("indexed-s/", count))
		b.ReportMetric(own/plain, fmt.Sprint("ratio/", count))
	}
}

// BenchmarkWidth measures the command while 50 pods run: its peak memory with that of its kubectl, and how often it has started kubectl.
func BenchmarkWidth(b *testing.B) {
	needOwnCluster(b)
	u := createTeam(b)
	u.timeout = 20 * time.Minute
	out := u.run(`mkdir ../bin; tiny='resources: {requests: {cpu: 10m, memory: 50Mi}}'
		echo "spec: {containers: [{$tiny}], initContainers: [{name: agent, $tiny}]}" > ../small.yaml
		printf '#!/bin/sh\necho "$*" >> ~/calls; exec %s "$@"\n' $(command -v kubectl) > ../bin/kubectl; chmod +x ../bin/kubectl
		PATH=~/bin:$PATH agent run "${user[@]}" -image busybox:1.37 -j 50 -sweep i=1..50 -- sleep 7777{i} & command=$!
		await '[ $(pgrep -cf "^sleep 7777") = 50 ]'
		peak=$(for p in $command $(pgrep -P $command -f unix-socket); do grep VmHWM /proc/$p/status; done |
			awk '{ s += $2 } END { print s }')
		kill $command; wait $command || true; echo measured $peak $(wc -l < ~/calls)`)
	var kib, calls float64
	if _, err := fmt.Sscanf(out[strings.LastIndex(out, "measured"):], "measured %g %g", &kib, &calls); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(kib*1024/1e6, "MB")
	b.ReportMetric(calls, "calls")
}
