package sqlfence

import (
	"context"
	"fmt"
	"regexp"

	"github.com/godistlock/distlock/internal/base"
)

// Invariant: the witness never starts a record while a readable namesake (see namesake.go) has a
// row for the same group. That row's cluster may be running out of reach, or have left detached
// locks. The witness then doesn't report the record as missing, insert a row, or create its table,
// which would be in the way of the old one.
//
// A qualified name is no exception, because naming the wrong schema has the same effect as a new
// search_path. A table that has the group's row is never questioned, so heartbeats cost no search.

// pageName matches the name of a page, and captures its group.
var pageName = regexp.MustCompile(`(?s)^(.+)\.locks-[0-9]+$`)

// checkNamesakes returns an error matching ErrInvalid if a namesake has the record that name
// belongs to, and the witness's own table doesn't. name is a group or one of its pages. A
// namesake's pages never matter, because they stay behind when their record is deleted.
//
// Otherwise, it returns a namesake that may have that record but can't be read, or nil.
func (w Witness) checkNamesakes(ctx context.Context, s server, name string) (unread *namesake, _ error) {
	if w.table.dialect != Postgres {
		return nil, nil
	}
	group := name
	if page := pageName.FindStringSubmatch(name); page != nil {
		group = page[1]
		if has, err := w.hasRecord(ctx, s, group); has || err != nil { // the usual case needs no search
			return nil, err
		}
	}
	found, err := w.table.findNamesake(ctx, s.conn, rowFilter{"group_name", "=", group})
	if found.match == nil {
		return found.unread, err
	}
	// Look at our own table last. It may be a view of the namesake, whose row has just been inserted.
	if has, err := w.hasRecord(ctx, s, group); has || err != nil {
		return nil, err
	}
	return nil, fmt.Errorf("%w SQLWitness.Table %s: it has no row for the Group %q, but %s has one, as after a change of search_path; "+
		"%s; if that row belongs to a test or a tenant, give each its own Group; "+
		"to change tables, stop all processes, and move the group's rows or delete them",
		base.ErrInvalid, w.table.name, group, found.match, found.match.remedy("SQLWitness"))
}

// hasRecord reports whether the witness's table exists and has a row for group.
func (w Witness) hasRecord(ctx context.Context, s server, group string) (bool, error) {
	_, version, err := w.read(ctx, s, group)
	if w.table.mayLackTable(err) {
		return false, nil
	}
	return version != "", err
}

// warnOfUnread tells the caller of Swap that the record it has created may be the group's second.
// That is no error, because unrelated services with a role each may share a database.
func warnOfUnread(ctx context.Context, n *namesake) {
	if report := base.NamesakeReport(ctx); report != nil && n != nil {
		report(fmt.Sprintf("%s was not read, because of its owner or its privileges, and may have a row for this group too, "+
			"as happens after a change of search_path; unless it belongs to another deployment, such as a test or a tenant, "+
			"stop the processes that use the new table, and %s", n, n.remedy("SQLWitness")))
	}
}
