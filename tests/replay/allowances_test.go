package main

import (
	"strings"
	"testing"
)

func TestAnAllowanceCountsOnceForEachRun(t *testing.T) {
	const late, lost = `replay: {"Allowance":"late"}` + "\n", `replay: {"Allowance":"lost"}` + "\n"
	var counted allowances
	counted.add(8, parseOutput(lost+late+lost))
	counted.add(7, parseOutput(lost))
	var out strings.Builder
	counted.report(&out)
	if want := "     1  late (first: seed 8)\n     2  lost (first: seed 7)\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q, want the end %q", &out, want)
	}
}

func TestExceptionsThatNoRunNeedsAreListed(t *testing.T) {
	const offers = `replay: {"Offer":"late"}` + "\n" + `replay: {"Offer":"lost"}` + "\n"
	var counted allowances
	counted.add(7, parseOutput(offers+`replay: {"Allowance":"late"}`+"\n"))
	counted.add(8, parseOutput(offers))
	var out strings.Builder
	counted.report(&out)
	if want := "     1  late (first: seed 7)\n\nExceptions that no run needed:\n     0  lost\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q, want the end %q", &out, want)
	}
}
