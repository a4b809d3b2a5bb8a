package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestCustomersSeeNoReasonOfAFailedCheck(t *testing.T) {
	for code, want := range map[int]string{http.StatusOK: "text", http.StatusServiceUnavailable: ""} {
		w := httptest.NewRecorder()
		withoutReason(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(code)
			fmt.Fprint(w, "text")
		})).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		if w.Code != code || w.Body.String() != want {
			t.Errorf("%d %q, want %d %q", w.Code, w.Body, code, want)
		}
	}
}
