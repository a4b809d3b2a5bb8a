// Package kube implements the witness, the platform and Configure for kubewitness and incluster.
//
// client-go registers every API group at init time, which keeps the linker from dropping them. This
// package and its tests therefore avoid Kubernetes modules in favor of a small built-in client.
// Tests that need a server live in kubewitness, where they cover both clients.
package kube
