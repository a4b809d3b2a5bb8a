package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// bucket is the URL of an S3 bucket that needs no signature. The tests never write concurrently,
// so a failed condition is an error like any other.
type bucket string

func (b bucket) Get(ctx context.Context, key string) ([]byte, string, error) {
	return b.do(ctx, http.MethodGet, key, nil, nil)
}

func (b bucket) Put(ctx context.Context, key string, body []byte, etag string) error {
	condition := http.Header{"If-Match": {etag}}
	if etag == "" {
		condition = http.Header{"If-None-Match": {"*"}}
	}
	_, _, err := b.do(ctx, http.MethodPut, key, body, condition)
	return err
}

func (b bucket) do(ctx context.Context, method, key string, body []byte, header http.Header) (content []byte, etag string, err error) {
	r, err := http.NewRequestWithContext(ctx, method, string(b)+"/"+url.PathEscape(key), bytes.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	if header != nil {
		r.Header = header
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, "", err
	}
	defer response.Body.Close()
	content, err = io.ReadAll(response.Body)
	switch {
	case response.StatusCode == http.StatusNotFound && method == http.MethodGet:
		return nil, "", nil
	case response.StatusCode != http.StatusOK:
		return nil, "", fmt.Errorf("%s %s: %s: %s", method, key, response.Status, content)
	}
	return content, response.Header.Get("ETag"), err
}
