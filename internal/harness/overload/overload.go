// Package overload reproduces a busy application's scheduling delay in a real process.
package overload

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// timeSlice is how long Go lets a goroutine compute before it runs the next one.
const timeSlice = 10 * time.Millisecond

// Run limits this process to one processor, and lets goroutines compete for it until ctx ends. Each
// of them adds 10 ms to the scheduling delay. The limit stays when Run returns.
func Run(ctx context.Context, goroutines int) {
	runtime.GOMAXPROCS(1)
	var busy sync.WaitGroup
	for range goroutines {
		busy.Go(func() {
			for ctx.Err() == nil {
				occupy(timeSlice)
				runtime.Gosched()
			}
		})
	}
	busy.Wait()
}
