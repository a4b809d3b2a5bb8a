package witnessio

import "fmt"

// maxHanging bounds the calls that have ignored the end of their context, and still run. Further
// calls fail at once.
const maxHanging = 64

var errTooManyHang = fmt.Errorf("%d of its calls hang although their contexts have ended", maxHanging)

// guard runs call, which calls the user's method name. done gets its error, also if it panics or
// ends its goroutine.
func guard(name string, call func() error, done func(error)) {
	err := fmt.Errorf("its %s has ended its goroutine", name)
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("its %s has panicked: %v", name, p)
		}
		done(err)
	}()
	err = call()
}
