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

func TestAQuotaIsNotBlamedOnRBAC(t *testing.T) {
	const forbidden = `leases.coordination.k8s.io "shop.locks-3" is forbidden: `
	for message, want := range map[string]string{
		"exceeded quota: team, requested: count/leases.coordination.k8s.io=1, used: count/leases.coordination.k8s.io=3": "ResourceQuota",
		"status unknown for quota: team, resources: count/leases.coordination.k8s.io":                                   "ResourceQuota",
		`User "system:serviceaccount:quota:shop" cannot create resource "leases" in the namespace "quota"`:              "RBAC",
	} {
		c := &call{object: leaseOf("shop.locks-3"), verb: "create"}
		got := c.explain(&StatusError{Code: http.StatusForbidden, Err: errors.New(forbidden + message)}).Error()
		if !strings.Contains(got, want) || strings.Contains(got, "RBAC") && strings.Contains(got, "ResourceQuota") {
			t.Errorf("explain() = %q, want only the advice about %s", got, want)
		}
	}
}
