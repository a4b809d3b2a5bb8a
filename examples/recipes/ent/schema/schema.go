// Package schema defines the entities that the recipe's tests use.
package schema

import (
	"entgo.io/ent"
	"entgo.io/ent/schema/edge"
	"entgo.io/ent/schema/field"
)

// Item is a product in stock.
type Item struct{ ent.Schema }

// Fields returns the columns of an item.
func (Item) Fields() []ent.Field { return []ent.Field{field.String("id"), field.Int64("count")} }

// Edges returns a relation, because ent opens a transaction to write one.
func (Item) Edges() []ent.Edge { return []ent.Edge{edge.To("related", Item.Type)} }
