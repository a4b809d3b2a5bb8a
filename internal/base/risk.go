package base

import "context"

type riskKey struct{}

// WithRiskReport returns a context for a store write, on which ReportRisk calls report. We use the
// context because, unlike an extra method on the store, it passes through a user's wrapper.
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
