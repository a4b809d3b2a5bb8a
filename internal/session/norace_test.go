//go:build long && !race

package session

const raceEnabled = false
