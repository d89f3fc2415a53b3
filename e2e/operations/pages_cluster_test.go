package operations

// clusterPages has the setups of the pages for operators.
var clusterPages = map[string]pageSetup{
	"pools": {swap: [2]string{"-idle 5s", "-idle 1s"},
		after: map[string]string{"Standing pools": `timeout 20 sh -c 'until [ -e /run/squeue-called ]; do sleep 0.1; done'
			systemctl is-active launcher; systemctl stop launcher`}},
	"acl": {after: map[string]string{"Policies": "agent acl token list | grep -w ci",
		"Namespaces": "agent -namespace team-a job status job"}},
	"upgrading": {agent: "agent dev",
		waits: map[string]string{"agent operator autopilot state": `until agent operator autopilot state | grep '^healthy  *true'
			do sleep 0.1; done`}},
}
