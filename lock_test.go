package distlock

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// A mock of Locker can return only nil or &Lock{}.
func TestEachMethodOfAMockedLockNamesNewLocker(t *testing.T) {
	for _, lock := range []*Lock{nil, {}} {
		value := reflect.ValueOf(lock)
		for i := range value.NumMethod() {
			method := value.Method(i)
			var args []reflect.Value
			for j := range method.Type().NumIn() {
				args = append(args, reflect.Zero(method.Type().In(j)))
			}
			got := panicOf(func() { method.Call(args) })
			if !strings.Contains(got, "distlocktest.NewLocker") {
				t.Errorf("%s of %v panics with %s", value.Type().Method(i).Name, lock, got)
			}
		}
	}
}

func panicOf(f func()) (text string) {
	defer func() { text = fmt.Sprint(recover()) }()
	f()
	return ""
}
