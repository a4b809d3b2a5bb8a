package hotkey

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// Schema creates the recipe's tables. The SQL in this file works on PostgreSQL and SQLite.
const Schema = `
CREATE TABLE stock (sku TEXT PRIMARY KEY, units BIGINT NOT NULL);
CREATE TABLE orders (id BIGINT, sku TEXT, quantity BIGINT NOT NULL, PRIMARY KEY (id, sku))`

// fill accepts orders while the stock lasts, and returns nil or ErrSoldOut for each order. It has
// no effects outside tx, so it is safe to retry.
//
// Keep the number of statements independent of the batch size, because round trips under the lock
// limit the throughput. Validate orders in Sell, because an SQL error fails the whole batch.
func fill(ctx context.Context, tx *sql.Tx, sku string, orders []Order) ([]error, error) {
	if len(orders) == 0 { // every buyer gave up
		return nil, nil
	}
	units, sold, err := readStock(ctx, tx, sku, orders)
	if err != nil {
		return nil, fmt.Errorf("read the stock of %q: %w", sku, err)
	}
	results := make([]error, len(orders))
	var accepted []Order
	for i, order := range orders {
		switch {
		case sold[order.ID]: // a retry: confirm it again
		case order.Quantity > units:
			results[i] = ErrSoldOut
		default:
			units -= order.Quantity
			sold[order.ID] = true
			accepted = append(accepted, order)
		}
	}
	if len(accepted) == 0 {
		return results, nil
	}
	if err := insertOrders(ctx, tx, sku, accepted); err != nil {
		return nil, fmt.Errorf("record the orders for %q: %w", sku, err)
	}
	if _, err := tx.ExecContext(ctx, "UPDATE stock SET units = $1 WHERE sku = $2", units, sku); err != nil {
		return nil, fmt.Errorf("update the stock of %q: %w", sku, err)
	}
	return results, nil
}

// readStock returns the units in stock, and which of the orders are already filled. It returns
// sql.ErrNoRows for an unknown SKU.
func readStock(ctx context.Context, tx *sql.Tx, sku string, orders []Order) (units int, sold map[int64]bool, err error) {
	args := []any{sku}
	var placeholders []string
	for _, order := range orders {
		args = append(args, order.ID)
		placeholders = append(placeholders, fmt.Sprintf("$%d", len(args)))
	}
	rows, err := tx.QueryContext(ctx, `
		SELECT stock.units, orders.id FROM stock
		LEFT JOIN orders ON orders.sku = $1 AND orders.id IN (`+strings.Join(placeholders, ", ")+`)
		WHERE stock.sku = $1`, args...)
	if err != nil {
		return 0, nil, err
	}
	defer rows.Close()
	sold = map[int64]bool{}
	found := false
	for rows.Next() {
		var id sql.NullInt64
		if err := rows.Scan(&units, &id); err != nil {
			return 0, nil, err
		}
		found = true
		if id.Valid {
			sold[id.Int64] = true
		}
	}
	if err := rows.Err(); err != nil {
		return 0, nil, err
	}
	if !found {
		return 0, nil, sql.ErrNoRows
	}
	return units, sold, nil
}

func insertOrders(ctx context.Context, tx *sql.Tx, sku string, orders []Order) error {
	args := []any{sku}
	var rows []string
	for _, order := range orders {
		args = append(args, order.ID, order.Quantity)
		rows = append(rows, fmt.Sprintf("($1, $%d, $%d)", len(args)-1, len(args)))
	}
	_, err := tx.ExecContext(ctx, "INSERT INTO orders (sku, id, quantity) VALUES "+strings.Join(rows, ", "), args...)
	return err
}
