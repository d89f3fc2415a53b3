package operations

// standingPages has the setups of the pages about standing jobs.
var standingPages = map[string]pageSetup{
	"standing-pipelines": {agent: "agent dev"},
	"standing-jobs": {example: true,
		before: map[string]string{
			"Parameters":    "mkdir -p /srv/shop/sales/2026-12-01; echo 1 > /srv/shop/sales/2026-12-01/till-1",
			"Notifications": "python3 receiver.py > events.log 2>&1 &",
		},
		after: map[string]string{
			"When data change": `timeout 30 sh -c 'until agent job results -o sums words && grep -x 5 sums/outputs/counts/one.txt
				do sleep 0.5; done'`,
			"Notifications": `timeout 20 sh -c "until grep failed events.log; do sleep 0.1; done"`,
		}},
}
