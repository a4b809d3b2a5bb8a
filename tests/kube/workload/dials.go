//go:build linux

package workload

import (
	"context"
	"os"
	"regexp"
	"strconv"

	"github.com/godistlock/distlock/tests/kube/history"
)

// activeOpens finds the kernel's count of the dials in the pod's network namespace.
var activeOpens = regexp.MustCompile(`(?m)^Tcp:(?: -?\d+){4} (\d+)`)

// reportDials reports each TCP connection that the pod opens, until ctx ends.
func reportDials(ctx context.Context) {
	reported := countDials()
	for ctx.Err() == nil {
		sleep(ctx, 5*step)
		for count := countDials(); reported < count; reported++ {
			report(history.Event{Kind: history.Dialed})
		}
	}
}

func countDials() int {
	counters, err := os.ReadFile("/proc/net/snmp")
	must(err)
	count, err := strconv.Atoi(string(activeOpens.FindSubmatch(counters)[1]))
	must(err)
	return count
}
