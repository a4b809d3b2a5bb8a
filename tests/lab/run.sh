# Creates and removes a lab, for the run scripts of tests/kube and tests/containers. They set the
# variable logs to a directory that keeps the logs, or leave it empty to keep only those of failures.

unfit() {
	echo "this machine cannot run the nodes of tests/$suite: $1" >&2
	exit 77
}

check_machine() { # programs that only this suite needs…
	local name
	[[ $(uname) == Linux ]] || unfit "they need Linux"
	for name in "${controllers[@]}"; do
		[[ -n $(own_cgroup "$name") ]] || unfit "they need cgroup v1, with a hierarchy for $name alone"
	done
	((EUID == 0)) || unfit "they need root"
	grep -qsx VERSION_CODENAME=bookworm /etc/os-release || unfit "they need the packages of Debian 12"
	for name in "${controllers[@]}"; do
		[[ -w $(own_cgroup "$name") ]] || unfit "the cgroup $(own_cgroup "$name") is not writable"
	done
	for name in apt-get micromamba ip openssl setpriv unshare "$@"; do
		command -v "$name" >/dev/null || unfit "$name is missing"
	done
	"${isolated[@]}" true || unfit "this machine does not allow new namespaces"
	grep -qw overlay /proc/filesystems || unfit "the kernel has no overlay file system"
	[[ $(stat -f -c %T "${TMPDIR:-/tmp}") != overlayfs ]] || unfit "containerd needs a TMPDIR that is not an overlay"
}

clean_up() {
	local status=$? name cgroup
	kill -KILL $(jobs -p) 2>/dev/null || true # unshare ignores other signals
	wait 2>/dev/null
	for name in "${controllers[@]}"; do
		cgroup=$(own_cgroup "$name")/distlock-$suite-$$
		if [[ -d $cgroup ]]; then retry 15 find "$cgroup" -depth -type d -delete || status=1; fi
	done
	if [[ -n $logs ]] || ((status != 0)); then
		logs=${logs:-$LAB-logs}
		mkdir -p "$logs"
		cp -r "$LAB/logs/." "$logs"
		echo "the logs are in $logs"
	fi
	rm -rf "$LAB"
	exit "$status"
}

# create_lab makes the directory of the run, and removes the lab when the script exits.
create_lab() {
	LAB=$(mktemp -d -t "distlock-$suite.XXXXXX")
	export LAB
	mkdir "$LAB/logs"
	trap clean_up EXIT
	trap 'exit 130' INT
	trap 'exit 143' TERM HUP
}

check_scenarios() { # expression
	if [[ -z $("$LAB/scenarios" -test.list "$1") ]]; then
		echo "no scenario matches '$1'; choose from:" $("$LAB/scenarios" -test.list .) >&2
		exit 2
	fi
}

# run_in_lab boots the suite's lab/cluster in new namespaces and cgroups, and has it run a command.
run_in_lab() {
	(
		enter_new_cgroups "distlock-$suite-$$"
		exec env -i PATH="$PATH" LAB="$LAB" HOME="$LAB" "${isolated[@]}" lab/cluster "$@"
	) &
	wait $!
}
