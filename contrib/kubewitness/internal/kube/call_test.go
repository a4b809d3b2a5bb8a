package kube

import (
	"errors"
	"net/http"
	"strings"
	"testing"
)

func TestRejectedTokenNamesARecreatedServiceAccount(t *testing.T) {
	c := &call{object: leaseOf("shop"), verb: "get"}
	got := c.explain(&StatusError{Code: http.StatusUnauthorized, Err: errors.New("Unauthorized")}).Error()
	for _, want := range []string{"rejected the token", "ServiceAccount was recreated"} {
		if !strings.Contains(got, want) {
			t.Errorf("explain() = %q, want it to contain %q", got, want)
		}
	}
}
