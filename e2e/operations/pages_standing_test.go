package operations

// enableClient and enableServer add to a page's block what `agent cluster init` would set.
var (
	enableClient = [2]string{"client {\n", "client {\nenabled = true\ndrivers = [\"exec\"]\n"}
	enableServer = [2]string{"server {\n", "server {\nenabled = true\n"}
)

// standingPages has the setups of the pages about standing jobs.
var standingPages = map[string]pageSetup{
	"nightly": {swap: enableClient, after: map[string]string{
		"Start when files arrive, instead of at night": `timeout 30 sh -c '
			until agent job results -o sums words && grep -x 5 sums/outputs/counts/d.txt; do sleep 0.5; done'`,
		"Without a cluster: cron": "grep -x 5 /srv/counts/d.txt",
	}},
	"alerts": {swap: enableServer, waits: map[string]string{
		"printf http://localhost": "until curl -s localhost:8000; do sleep 0.1; done",
		"cat alerts.log":          "until grep failed alerts.log; do sleep 0.1; done",
		"tail -1 alerts.log":      "until [ $(wc -l < alerts.log) = 2 ]; do sleep 0.1; done",
	}},
	"standing-pipelines": {waits: map[string]string{
		"agent job logs report": `visits=$(cat /srv/visits/2026-12-01/* | wc -l)
			until agent job logs report | grep "12-01: $visits visits"; do sleep 0.5; done`,
	}},
	"standing-reference": {example: true, before: map[string]string{
		"Parameters": "mkdir -p /srv/shop/sales/2026-12-01; echo 1 > /srv/shop/sales/2026-12-01/till-1",
	}},
	"regional-totals": {example: true, swap: enableClient,
		waits: map[string]string{
			"agent standing status report": `for _ in $(seq 60); do
				agent standing status report | grep '^day=.*/us' && break; sleep 0.5; done`,
		},
		after: map[string]string{
			"Late and corrected days": `agent run 's3://lake/statuses/**' -- 'echo {}; cat {}' > published
				grep -q total/statuses published; if grep -wE 'ann|web.log' published; then exit 1; fi`,
		}},
	"example-regions": {waits: map[string]string{
		"curl -fsS $api/job/greetings/stdout": "until curl -fsS $api/job/greetings/summary | jq -e .ended; do sleep 1; done",
	}},
	"example-daily": {waits: map[string]string{
		"cat reports/": `[ ! -e sales/2026-12-01/till-3.csv ] ||
			until grep tea reports/2026-12-01/current/report/shares.csv; do sleep 1; done`,
	}},
}
