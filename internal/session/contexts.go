package session

import (
	"context"
	"reflect"
	"slices"
	"sync"
)

// contexts cancels the contexts that were derived from one grant. It uses no goroutine.
type contexts struct {
	mu    sync.Mutex
	cause error        // guarded by mu, like all fields below; nil until the contexts end
	open  []cancelable // may include contexts that have ended with their parents
	limit int          // derive removes ended contexts when open reaches this length
}

type cancelable struct {
	context.Context
	cancel context.CancelCauseFunc
}

// derive returns a context that ends when parent ends or when end is called.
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

// end ends all contexts, also those that derive returns later. Only the first cause counts. The
// caller may hold locks: functions given to context.AfterFunc run in their own goroutines.
func (c *contexts) end(cause error) {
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

// anyAlive reports whether a derived context has not ended.
func (c *contexts) anyAlive() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.open, func(o cancelable) bool { return o.Err() == nil })
}

// Outlives reports whether ctx, which descends from ancestor, does not end with it. That is so if a
// context between the two can never end, such as that of context.WithoutCancel.
//
// A context does not tell its parent, but those of the standard library and most others embed it.
// If Outlives cannot find a parent, it returns false.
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
