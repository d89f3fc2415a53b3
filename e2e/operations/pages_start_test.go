package operations

// startPages has the setups of the first pages and the examples.
var startPages = map[string]pageSetup{
	"quickstart": {skipped: "On Kubernetes", after: map[string]string{
		"On a cluster":     "cmp result/outputs/counts/words.txt from-cluster/outputs/counts/words.txt",
		"When things fail": "agent job wait last || [ $? = 3 ]",
	}},
	"install": {after: map[string]string{"A single machine": "agent job run -image busybox:1.36 -- true"}},
	// The test builds the module, because a machine's Go would first compile its whole library.
	"example-wasm": {swap: [2]string{"go build -o task.wasm main.go", "mv /opt/task.wasm ."},
		after: map[string]string{"WebAssembly": "cp task.wasm python.wasm && mkdir lib && agent job validate python.hcl"}},
	"example-thumbnails": {after: map[string]string{
		"Thumbnails": "diff -r result/outputs from-flags/outputs && identify result/outputs/thumbs/image1.jpg | grep 100x75",
		"From a CID": `diff -r result/outputs from-cid/outputs && grep -F "ipfs://$(agent input pack photos -o again.car)" cid.hcl`,
	}},
}
