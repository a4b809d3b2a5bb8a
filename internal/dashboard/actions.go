package dashboard

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// maxForm bounds the body of a POST, in bytes.
const maxForm = 64 << 10

var errNoOperator = errors.New("nobody is authorized: set Config.Operator to allow this action")

// pageHeader is a custom header that the page's script sends with every POST.
const pageHeader = "Distlock-Page"

// checkOrigin guards against CSRF. It returns an error if r may have been sent on behalf of another
// site.
//
// Without TLS, browsers don't send Sec-Fetch-Site, so Origin must match Host, but a proxy may have
// rewritten Host. In that case we also accept a matching X-Forwarded-Host, or pageHeader. Another
// site can't set either header unless CORS middleware allows it. We detect such middleware by
// looking at the response headers set so far.
func checkOrigin(answer http.Header, r *http.Request) error {
	err := new(http.CrossOriginProtection).Check(r)
	if err == nil || r.Header.Get("Sec-Fetch-Site") != "" {
		return err
	}
	forwarded, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Host"), ",")
	origin, parseErr := url.Parse(r.Header.Get("Origin"))
	matches := parseErr == nil && origin.Host != "" && origin.Host == strings.TrimSpace(forwarded)
	if (matches || r.Header.Get(pageHeader) != "") && answer.Get("Access-Control-Allow-Origin") == "" {
		return nil
	}
	return errors.New("cross-origin request: Origin does not match Host; behind a proxy, forward the Host header or use HTTPS")
}

// isOperator reports whether the GET request r comes from an operator. There's no need to check the
// origin, because browsers hide the response from other sites.
func (h *Handler) isOperator(r *http.Request) bool {
	if h.Operator == nil {
		return false
	}
	_, err := h.Operator(r)
	return err == nil
}

// admit returns an error if the POST request r should be rejected before calling Operator. It also
// limits the size of the body, which Operator may read.
func (h *Handler) admit(w http.ResponseWriter, r *http.Request) error {
	if h.Operator == nil {
		return forbiddenError{errNoOperator}
	}
	if err := checkOrigin(w.Header(), r); err != nil {
		return forbiddenError{err}
	}
	if r.Body != nil {
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	}
	return nil
}

// login makes the browser prompt for a name and password until Operator accepts them. The browser
// then sends them with the page's other requests.
func (h *Handler) login(w http.ResponseWriter, r *http.Request) error {
	if err := h.admit(w, r); err != nil {
		return err
	}
	if _, err := h.Operator(r); err != nil {
		w.Header().Set("WWW-Authenticate", `Basic realm="distlock", charset="UTF-8"`)
		return loginError{err}
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// act authorizes r, parses its form and runs the action.
func (h *Handler) act(w http.ResponseWriter, r *http.Request, action func(operator string) error) error {
	if err := h.admit(w, r); err != nil {
		return err
	}
	operator, err := h.Operator(r)
	if err != nil {
		return forbiddenError{err}
	}
	if err := r.ParseForm(); err != nil {
		return fmt.Errorf("%w: %w", errBadRequest, err)
	}
	if err := action(operator); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (h *Handler) unlock(w http.ResponseWriter, r *http.Request) error {
	return h.act(w, r, func(operator string) error {
		key, err := keyParam(r.Form, "key")
		if err != nil {
			return err
		}
		fence, err := strconv.ParseUint(r.Form.Get("fence"), 10, 64)
		if err != nil || fence == 0 || key == "" {
			return fmt.Errorf("%w: the form needs key and fence; GET keys shows both", errBadRequest)
		}
		return h.Force(r.Context(), operator, key, fence)
	})
}

func (h *Handler) reform(w http.ResponseWriter, r *http.Request) error {
	return h.act(w, r, func(operator string) error { return h.Reform(r.Context(), operator, r.Form["gone"]) })
}
