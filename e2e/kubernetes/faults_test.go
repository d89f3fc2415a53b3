//go:build kubernetes

package kubernetes

import "testing"

// waiting starts a command whose two tasks wait for a file in their pods, and returns once they run. finish lets them end.
const waiting = `agent run "${user[@]}" -image busybox:1.37 -j 2 -sweep i=1..2 -- sh -c \
	'echo item {i} is $SHEAF_EXECUTION_ID > /tmp/up; until [ -e /tmp/go ]; do sleep 0.5; done; cat /tmp/up' > printed & command=$!
each() { for pod in $(workers --field-selector status.phase=Running); do k exec $pod -c task -- "$@" && echo; done; }
running() { await '[ $(each test -e /tmp/up | wc -l) = 2 ]'; }
finish() { while kill -0 $command 2> /dev/null; do each touch /tmp/go &> /dev/null || true; sleep 2; done; wait $command; }
running
`

func TestConnection(t *testing.T) {
	newTeam(t).run(waiting + `each cat /tmp/up | grep . | sort > begun; pkill -KILL -P $command -f unix-socket; sleep 3
		pkill -STOP -f "^/.sheaf/agent plugin pod-pipe" --ns $(pgrep -nf "^/.sheaf/agent plugin pod-pipe") --nslist pid
		sleep 20; finish; diff begun printed`)
}

func TestLostPods(t *testing.T) {
	newTeam(t).run(waiting+`k delete $(workers | head -n 1); running
		pod=$(basename $(workers | head -n 1))
		k create --raw /api/v1/namespaces/$NAMESPACE/pods/$pod/eviction -f - <<< \
			'{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'$pod'"}}'
		k delete pod -l job-name; finish; cat printed`, "item 1 is", "item 2 is", "the relay's pod is lost")
}

// TestKilled: only the relay can notice that the command and its watchdog are gone.
func TestKilled(t *testing.T) {
	newTeam(t).run(waiting + `kill -STOP $command; pkill -KILL -P $command; kill -KILL $command; [ -n "$(workers)" ]`)
}

// TestCheckpoint: after Ctrl-C, the task's own process gets SIGTERM, and what it saves comes back.
func TestCheckpoint(t *testing.T) {
	newTeam(t).run(`task='cd $SHEAF_CHECKPOINT_DIR; [ ! -e saved ] || exec cat saved
			trap "sleep 2; echo continued > saved; exit 1" TERM; touch /tmp/up; while :; do sleep 1; done'
		flags=(-image busybox:1.37 -resume -checkpoint -sweep i=1 -- sh -c ": {i}; $task")
		agent run "${user[@]}" "${flags[@]}" & command=$!
		await 'k exec $(workers) -c task -- test -e /tmp/up'; kill $command; wait $command || true
		run "${flags[@]}"`, "continued\n")
}

func TestMemoryAndDisk(t *testing.T) {
	newTeam(t).run(`k create -f - <<< '{"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "disk"},
			"spec": {"limits": [{"type": "Container", "default": {"ephemeral-storage": "150Mi"}}]}}'
		status=0; run -image busybox:1.37 -j 1 -memory 64M -sweep i=memory,disk,fine -- sh -c 'case {i} in
			memory) awk "BEGIN { for (s = 1; i++ < 29;) s = s s }" ;;
			disk) head -c 100000000 /dev/zero > /tmp/large; sleep 1000 ;;
			esac; echo {i} has ended' || status=$?
		[ $status = 3 ]`, "fine has ended", "2 of 3 failed", "out of disk", "over -memory 64M")
}

func TestImageAndQuota(t *testing.T) {
	u := newTeam(t)
	u.run("if run -image sheaf-test/missing:1 -- true; then false; fi", "image sheaf-test/missing:1: ", "ErrImagePull")
	u.run(`k create quota full --hard limits.memory=1Gi; await 'k get quota full -o json | grep used'
		run -image busybox:1.37 -- echo finished 2> said & command=$!
		await 'grep "exceeded quota" said'; k delete quota full; wait $command`, "finished")
}

// TestSlowSidecar: tasks began before Kubernetes had started the other containers of their pod.
func TestSlowSidecar(t *testing.T) {
	newTeam(t).run(`cat > ../small.yaml <<-'END'
		{spec: {terminationGracePeriodSeconds: 1, volumes: [{name: shared, emptyDir: {}}], containers: [
		{resources: {requests: {cpu: 200m, memory: 100Mi}}, volumeMounts: [{name: shared, mountPath: /shared}]},
		{name: proxy, image: "pause:1", volumeMounts: [{name: shared, mountPath: /shared}],
		lifecycle: {postStart: {exec: {command: [sh, -c, "sleep 8; echo the proxy is up > /shared/state"]}}},
		securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]}}
		END
		run -image busybox:1.37 -- sh -c 'cat /shared/state'`, "the proxy is up")
}

func TestMissingSecret(t *testing.T) {
	newTeam(t).run(`echo 'spec: {containers: [{resources: {requests: {cpu: 200m}}, envFrom: [{secretRef: {name: aws}}]}]}' > ../small.yaml
		if run -image busybox:1.37 -- true; then false; fi`, "a pod cannot start", `secret "aws" not found`)
}

func TestDeadline(t *testing.T) {
	newTeam(t).run(`echo 'spec: {activeDeadlineSeconds: 12, containers: [{resources: {requests: {cpu: 200m}}}]}' > ../small.yaml
		if run -image busybox:1.37 -- sleep 1000; then false; fi`, "pod after pod exceeds its limits", "DeadlineExceeded")
}

// TestSizeOfHelpers: a LimitRange rejected the relay, whatever -pod said.
func TestSizeOfHelpers(t *testing.T) {
	newTeam(t).run(`k create -f - <<< '{"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "large"},
			"spec": {"limits": [{"type": "Container", "min": {"memory": "200Mi"}}]}}'
		echo 'spec: {containers: [{resources: {requests: {cpu: 200m}}}],
			initContainers: [{name: agent, resources: {limits: {memory: 200Mi}}}]}' | tr -d '\t\n' > ../small.yaml
		run -image busybox:1.37 -- echo admitted`, "admitted")
}

// TestVolumeAtTaskDirectory: the volume replaced /tmp, which was then neither emptied between tasks nor private to a pod.
func TestVolumeAtTaskDirectory(t *testing.T) {
	newTeam(t).run(`cat > ../small.yaml <<-'END'
		{spec: {volumes: [{name: big, emptyDir: {}}], containers: [{resources: {requests: {cpu: 200m}},
		volumeMounts: [{name: big, mountPath: /tmp}, {name: big, mountPath: /scratch}]}]}}
		END
		run -image busybox:1.37 -j 1 -sweep i=1..3 -- sh -c 'touch /tmp/f{i} /scratch/f{i}; echo sees /tmp/f* /scratch/f*'`,
		"sees /tmp/f3 /scratch/f1 /scratch/f2 /scratch/f3")
}

// TestRulesForWorkers: the relay got the workers' label, and kept them off its node. An annotation for their container made it invalid.
func TestRulesForWorkers(t *testing.T) {
	newTeam(t).run(`cat > ../small.yaml <<-'END'
		{metadata: {labels: {app: heavy}, annotations: {container.apparmor.security.beta.kubernetes.io/task: unconfined}},
		spec: {containers: [{resources: {requests: {cpu: 200m}}}],
		affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
		[{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: heavy}}}]}}}}
		END
		kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce-
		run -image busybox:1.37 -- echo placed`, "placed")
}
