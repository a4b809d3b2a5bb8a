# Condenses the output of "go test -v". It keeps the output of failed tests, the durations of slow
# tests, and any lines that don't belong to a test. Each skipped test becomes a "SKIPPED:" line for
# .ci/run's summary table.

/^=== (RUN|PAUSE|CONT|NAME) / { test = $3; next }

/^ *--- (PASS|FAIL|SKIP): / {
	if ($2 == "FAIL:") print $0 output[$3]
	if ($2 == "SKIP:") print "SKIPPED: " $3 ": " last[$3]
	if ($2 == "PASS:" && $3 !~ /\// && substr($4, 2) + 0 >= 5) print
	delete output[$3]
	delete last[$3]
	fflush()
	next
}

/^    / && test != "" {
	output[test] = output[test] "\n" $0
	if (sub(/^ +[^ ]+\.go:[0-9]+: /, "")) last[test] = $0
	next
}

# If a filter excluded all of a package's tests, nothing was checked, so report a skip.
/^ok .*\[no tests to run\]$/ { print "SKIPPED: no test of " $2 " has run"; next }

$0 != "PASS" { print; fflush() }

# These tests were interrupted by a panic or a timeout.
END { for (test in output) print "--- unfinished: " test output[test] }
