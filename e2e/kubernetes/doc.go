// Package kubernetes tests `agent run -on kubernetes` on a cluster with a real kubelet, as a user with the role edit in a restricted
// namespace. `make kubernetes-test` starts one with the script with-cluster.
package kubernetes
