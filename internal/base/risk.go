package base

import (
	"context"
	"time"
)

type riskKey struct{}

// WithRiskReport returns a context for a write to the witness store. If the store passes it to
// ReportRisk, report is called. The callback travels in the context because an extra method on the
// store would be hidden if a user wrapped the store in their own type.
func WithRiskReport(ctx context.Context, report func(risk string)) context.Context {
	return context.WithValue(ctx, riskKey{}, report)
}

// ReportRisk lets a store warn its caller about a setting that could lose writes. risk describes
// the setting and how to fix it. An empty string means that there is no such setting.
func ReportRisk(ctx context.Context, risk string) {
	if report, ok := ctx.Value(riskKey{}).(func(string)); ok {
		report(risk)
	}
}

type namesakeKey struct{}

// WithNamesakeReport is like WithRiskReport, for a store that creates a group's record and can't
// rule out another one for that group. The text says where, and what to do about it.
func WithNamesakeReport(ctx context.Context, report func(text string)) context.Context {
	return context.WithValue(ctx, namesakeKey{}, report)
}

// NamesakeReport returns the function that was passed to WithNamesakeReport, or nil.
func NamesakeReport(ctx context.Context) func(text string) {
	report, _ := ctx.Value(namesakeKey{}).(func(string))
	return report
}

type timeKey struct{}

// WithTimeReport is like WithRiskReport, for a store that can read its own clock during a call.
func WithTimeReport(ctx context.Context, report func(shown time.Time, resolution time.Duration)) context.Context {
	return context.WithValue(ctx, timeKey{}, report)
}

// ReportTime tells a store's caller what the store's clock showed during the call, rounded down to
// the given resolution.
//
// Frozen: published versions of kubewitness use it.
func ReportTime(ctx context.Context, shown time.Time, resolution time.Duration) {
	if report, ok := ctx.Value(timeKey{}).(func(time.Time, time.Duration)); ok {
		report(shown.Round(0), resolution)
	}
}

type restrictionKey struct{}

// WithRestrictionReport is like WithRiskReport, for a store whose permissions list each name.
func WithRestrictionReport(ctx context.Context, report func()) context.Context {
	return context.WithValue(ctx, restrictionKey{}, report)
}

// ReportRestriction tells a store's caller that it may be allowed to use the record, but not the
// pages. The caller then checks that before it needs one. Only the Kubernetes API server does so,
// and the caller also paces its writes for etcd.
//
// Frozen: published versions of kubewitness use it.
func ReportRestriction(ctx context.Context) {
	if report, ok := ctx.Value(restrictionKey{}).(func()); ok {
		report()
	}
}
