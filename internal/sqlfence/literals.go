package sqlfence

import (
	"context"
	"fmt"
	"strings"
)

// literalTx writes the arguments of a MySQL statement into its text. By default the driver spends
// an extra round trip preparing each statement that has arguments.
type literalTx struct{ tx Tx }

func (l literalTx) Exec(ctx context.Context, query string, args ...any) error {
	query, err := withLiterals(query, args)
	if err != nil {
		return err
	}
	return l.tx.Exec(ctx, query)
}

func (l literalTx) Scan(ctx context.Context, query string, args []any, dest ...any) error {
	query, err := withLiterals(query, args)
	if err != nil {
		return err
	}
	return l.tx.Scan(ctx, query, nil, dest...)
}

// withLiterals replaces each question mark with its argument. Keys become hexadecimal literals,
// which need no escaping and mean the same bytes in every character set and sql_mode. All question
// marks are placeholders, because table names cannot contain one.
func withLiterals(query string, args []any) (string, error) {
	parts := strings.Split(query, "?")
	if len(parts)-1 != len(args) {
		return "", fmt.Errorf("got %d arguments for %d placeholders", len(args), len(parts)-1)
	}
	for i, arg := range args {
		switch arg := arg.(type) {
		case []byte:
			parts[i] += fmt.Sprintf("x'%x'", arg)
		case int64:
			parts[i] += fmt.Sprint(arg)
		default:
			return "", fmt.Errorf("cannot write a %T as a literal", arg)
		}
	}
	return strings.Join(parts, ""), nil
}
