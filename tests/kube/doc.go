// Package kube plays rollouts and failures against the manifests of examples/kubernetes, under real
// kubelets. The script run starts the cluster, and README.md describes it.
package kube
