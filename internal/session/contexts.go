package session

import (
	"context"
	"reflect"
	"slices"
	"sync"
)

// contexts tracks the contexts derived from one grant, so that they can be cancelled together. It
// doesn't need a goroutine.
type contexts struct {
	mu sync.Mutex
	// cause is the error passed to cancelAll, or nil before that call. mu guards it and all fields
	// below.
	cause error
	open  []cancelable // the derived contexts; some may already be cancelled by their parent
	limit int          // cancelled contexts are pruned when the slice reaches this length
}

type cancelable struct {
	context.Context
	cancel context.CancelCauseFunc
}

// derive returns a child of parent that is also cancelled by cancelAll.
func (c *contexts) derive(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		cancel(c.cause)
		return ctx
	}
	if len(c.open) >= c.limit {
		c.open = slices.DeleteFunc(c.open, func(o cancelable) bool { return o.Err() != nil })
		c.limit = max(16, 2*len(c.open))
	}
	c.open = append(c.open, cancelable{ctx, cancel})
	return ctx
}

// cancelAll cancels every derived context, including those that derive returns later. The first
// cause wins. The caller may hold mutexes, because context.AfterFunc callbacks run in their own
// goroutines.
func (c *contexts) cancelAll(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		return
	}
	c.cause = cause
	for _, o := range c.open {
		o.cancel(cause)
	}
	c.open = nil
}

// anyAlive reports whether any derived context has yet to be cancelled.
func (c *contexts) anyAlive() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.open, func(o cancelable) bool { return o.Err() == nil })
}

// Outlives reports whether ctx, a descendant of ancestor, survives ancestor's cancellation. It does
// if some context between the two can never be cancelled, such as one from context.WithoutCancel.
//
// A context doesn't expose its parent, but the standard library's implementations and most others
// embed it, so we find it by reflection. If that fails, Outlives returns false.
func Outlives(ctx, ancestor context.Context) bool {
	for ; ctx != nil; ctx = embeddedContext(ctx) {
		switch ctx.Done() {
		case nil:
			return true
		case ancestor.Done():
			return false
		}
	}
	return false
}

// embeddedContext returns the context.Context that the struct ctx embeds, or nil.
func embeddedContext(ctx context.Context) context.Context {
	value := reflect.Indirect(reflect.ValueOf(ctx))
	if value.Kind() != reflect.Struct {
		return nil
	}
	field, ok := value.Type().FieldByName("Context")
	if !ok || !field.Anonymous || field.Type != reflect.TypeFor[context.Context]() {
		return nil
	}
	embedded, err := value.FieldByIndexErr(field.Index)
	if err != nil {
		return nil
	}
	parent, _ := embedded.Interface().(context.Context)
	return parent
}
