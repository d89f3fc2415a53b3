package operations

// jobPages has the setups of the pages about splits and results.
var jobPages = map[string]pageSetup{
	"splitting": {example: true,
		after: map[string]string{"One task for each file": "[ -f results/1/outputs/small/2023/a.jpg.gz ]"}},
	"results": {example: true,
		after: map[string]string{"Publishing": "[ $(cat /opt/buckets/results/thumbnails/*/*/outputs/pictures/* | wc -l) = 100 ]"}},
}
