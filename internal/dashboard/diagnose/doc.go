// Package diagnose tells an engineer on call whether locks work, and what to do if they do not. It
// turns a view of the cluster into findings, and defines the JSON answers of the dashboard. The
// package is pure. Package overview collects the data, and node.Node offers it to the dashboard.
package diagnose
