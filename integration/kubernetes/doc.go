// Package kubernetes tests the Helm chart, the manifests in packaging/kubernetes and compose.yaml
// with a real Kafka. The tests have the build tag kubernetes, and run on the node that
// scripts/kubernetes.sh starts. `make test-kubernetes` runs them all.
package kubernetes
