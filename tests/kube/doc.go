// Package kube runs rollouts and injects failures against the manifests in examples/kubernetes,
// under real kubelets. The run script starts the cluster, and README.md describes it.
package kube
