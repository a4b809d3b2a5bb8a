// Package kube implements the witness, the platform and Configure for kubewitness and incluster.
//
// client-go registers all API groups when a program starts, so the linker cannot drop them. This
// package therefore imports no module of Kubernetes, and has a small client of its own. Its tests
// import none either. Those that need a server are in kubewitness, where they cover both clients.
package kube
