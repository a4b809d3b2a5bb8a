# Shortens the output of "go test -v". It keeps the output of failed tests, the times of slow tests
# and the lines that belong to no test. A test that skips becomes a line for the table of .ci/run.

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

# A package whose tests a filter leaves out has checked nothing.
/^ok .*\[no tests to run\]$/ { print "SKIPPED: no test of " $2 " has run"; next }

$0 != "PASS" { print; fflush() }

# A panic or a timeout has ended these tests.
END { for (test in output) print "--- unfinished: " test output[test] }
