package base

import "context"

type riskKey struct{}

// WithRiskReport returns the context for a write to a store, whose ReportRisk calls report. Unlike
// a further method of the store, the context also passes through a user's wrapper.
func WithRiskReport(ctx context.Context, report func(risk string)) context.Context {
	return context.WithValue(ctx, riskKey{}, report)
}

// ReportRisk tells the caller of a write which setting lets the store lose writes, and what to
// change. The empty text says that no setting does.
func ReportRisk(ctx context.Context, risk string) {
	if report, ok := ctx.Value(riskKey{}).(func(string)); ok {
		report(risk)
	}
}
