//go:build typed

// client-go's typed client imports all API groups, and takes more than a minute to compile. So CI
// sets the tag only for a release.

package kubewitness

import (
	"testing"

	coordinationv1 "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"

	"github.com/godistlock/distlock/distlocktest"
)

func TestTypedClient(t *testing.T) {
	t.Parallel()
	n := theServer(t).deploy(t, anyName...)
	client, err := coordinationv1.NewForConfig(&rest.Config{
		Host: "https://" + n.addr, BearerToken: n.newToken("shop"), TLSClientConfig: rest.TLSClientConfig{CAData: []byte(n.ca)}, QPS: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	distlocktest.CheckWitness(t, New(client.Leases(n.name)))
}
