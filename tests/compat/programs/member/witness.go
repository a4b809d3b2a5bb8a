package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
)

// witness is the URL at which the test serves a witness. It implements distlock.Witness.
type witness string

type witnessReply struct {
	Record  []byte
	Version string
	Swapped bool
}

func (w witness) Load(ctx context.Context, group string) (record []byte, version string, err error) {
	reply, err := w.call(ctx, http.MethodGet, url.Values{"group": {group}})
	return reply.Record, reply.Version, err
}

func (w witness) Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error) {
	reply, err := w.call(ctx, http.MethodPost, url.Values{"group": {group}, "version": {version}, "record": {string(record)}})
	return reply.Version, reply.Swapped, err
}

func (w witness) call(ctx context.Context, method string, query url.Values) (reply witnessReply, err error) {
	request, err := http.NewRequestWithContext(ctx, method, string(w)+"?"+query.Encode(), nil)
	if err != nil {
		return reply, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return reply, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return reply, err
	}
	if response.StatusCode != http.StatusOK {
		return reply, errors.New(string(body))
	}
	err = json.Unmarshal(body, &reply)
	return reply, err
}
