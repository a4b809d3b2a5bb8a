//go:build !race

package virtualtime

const race = false
