package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/dashboard"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/wire"
)

// show prints page as text, or with --json the answer as it came, so that newer fields are kept.
func (c *call) show(page any, raw []byte) error {
	if !c.json {
		var text bytes.Buffer
		dashboard.WriteText(&text, page)
		raw = text.Bytes()
	}
	_, err := c.out.Write(raw)
	return err
}

func (c *call) top() error {
	o, raw, err := c.readOverview()
	if err != nil {
		return err
	}
	page := dashboard.Advised{Overview: o.Overview}
	if c.url != "" {
		page.URL = argumentURL(c.url)
	}
	return cmp.Or(c.show(page, raw), granting(o))
}

// granting returns nil if the cluster grants locks.
func granting(o overview) error {
	blocks := func(f diagnose.Finding) bool {
		isFull := f.ID == "memory" && f.Level == diagnose.Bad
		return isFull || f.ID == "grace-period" || f.ID == "missing-page" || f.ID == "no-session" || f.ID == "two-clusters"
	}
	err := errors.New("the dashboard reports: " + wire.Printable(o.Verdict.Text))
	switch {
	case stopped(o): // only this process has stopped; the cluster may be healthy
		return &exitError{exitWrongURL, err}
	case !o.Proven:
		return &exitError{exitNoMajority, err}
	case slices.ContainsFunc(o.Findings, blocks):
		return err
	}
	return nil
}

// stopped reports whether the process that answers is no member any more.
func stopped(o overview) bool {
	return !o.Proven && o.Verdict.Level == diagnose.Bad && len(o.Findings) == 0
}

func (c *call) ls() error {
	args := slices.Concat(c.args, []string{"", ""})
	after, err := url.QueryUnescape(args[1]) // the previous page prints it escaped
	if err != nil {
		return usageError("AFTER: %v", err)
	}
	var page diagnose.KnownKeys
	return c.list("keys", url.Values{"prefix": {unquote(args[0])}, "after": {after}}, &page)
}

func (c *call) jobs() error {
	var page diagnose.KnownJobs
	return c.list("jobs", url.Values{}, &page)
}

// list shows the endpoint name. Without a leader it shows what the process last knew, which an
// operator must note before Reform. It still fails then, so that no script relies on the list.
func (c *call) list(name string, params url.Values, page any) error {
	raw, noLeader := c.read(name, params, page)
	if noLeader == nil {
		return c.show(page, raw)
	}
	if exitCode(noLeader) != exitNoMajority {
		return noLeader
	}
	params.Set("last_known", "1")
	raw, err := c.get(name, params, name, page)
	if err != nil {
		return fmt.Errorf("%w\nand there is no last known state: %v", noLeader, err)
	}
	return cmp.Or(c.show(page, raw), noLeader)
}

func unquote(key string) string {
	if exact, err := strconv.Unquote(key); err == nil && key[0] == '"' {
		return exact
	}
	return key
}

// members prints the processes also without a leader, and then fails.
func (c *call) members() error {
	o, _, err := c.readOverview()
	if err != nil {
		return err
	}
	all, err := c.allMembers(o)
	if err != nil {
		return err
	}
	if c.json {
		err = json.NewEncoder(c.out).Encode(struct {
			From    string            `json:"from"`
			Proven  bool              `json:"proven"`
			Leader  diagnose.Leader   `json:"leader,omitzero"`
			Members []diagnose.Member `json:"members"`
		}{o.From, o.Proven, o.Leader, all})
	} else {
		table := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "NAME\tADDRESS\tROLE\tSTATE\tBEHIND")
		for _, m := range all {
			if m.Name == o.Leader.Name {
				m.Role = "leader"
			}
			behind := ""
			if m.Behind != nil {
				behind = strconv.FormatUint(*m.Behind, 10)
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", cell(m.Name), cell(m.Addr), cell(m.Role), cell(m.State), cell(behind))
		}
		err = table.Flush()
	}
	if err == nil && !o.Proven {
		return granting(o)
	}
	return err
}

// allMembers adds the clients for which the overview has no room.
func (c *call) allMembers(o overview) ([]diagnose.Member, error) {
	all := append([]diagnose.Member{}, o.Members...)
	listed := map[string]bool{}
	clients := 0
	for _, m := range all {
		listed[m.Name] = true
		if m.Role == diagnose.Client {
			clients++
		}
	}
	if clients >= o.Clients.All {
		return all, nil
	}
	var status distlock.Status
	if _, err := c.get("status", nil, "Members", &status); err != nil {
		return nil, err
	}
	for _, m := range status.Members {
		if !listed[m.Name] && m.State != distlock.Left {
			all = append(all, diagnose.Member{Name: m.Name, Addr: m.Addr, Role: string(m.Role), State: string(m.State), Behind: new(uint64)})
		}
	}
	return all, nil
}

func cell(text string) string { return cmp.Or(wire.Printable(text), "-") }
